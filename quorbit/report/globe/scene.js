// Unpacks the scene written by quorbit/report/globe/scene.py into named columns.

async function unpackScene(manifest, base64) {
  const scene = { ...manifest, ...(await unpackColumns(manifest.columns, base64)) };
  for (const name of ["names", "view_names"]) scene[name] = new TextDecoder().decode(scene[name]).split("\n");
  scene.replicas = scene.honest.length;
  scene.seats = scene.epoch_voters.length / scene.epoch_s.length;
  scene.blocks = scene.proposed_s.length;
  return scene;
}

// Return one block's values from a column that is indexed by block and seat.
function ofBlock(scene, column, block) {
  return column.subarray(block * scene.seats, (block + 1) * scene.seats);
}

// Return the number of the epoch that is in progress at a time.
function epochAt(scene, at_s) {
  return Math.max(0, scene.epoch_s.findLastIndex((began_s) => began_s <= at_s));
}

// Return the hosts that vote in an epoch, by seat.
function votersOf(scene, epoch) {
  return scene.epoch_voters.subarray(epoch * scene.seats, (epoch + 1) * scene.seats);
}
