// Unpacks the scene written by quorbit/report/globe/scene.py into named columns.

async function unpackScene(manifest, base64) {
  const scene = { ...manifest, ...(await unpackColumns(manifest.columns, base64)) };
  for (const name of ["names", "view_names"]) scene[name] = new TextDecoder().decode(scene[name]).split("\n");
  scene.replicas = scene.honest.length;
  scene.blocks = scene.proposed_s.length;
  // Not Math.max(...heights): a long run has more blocks than a call may have arguments.
  scene.highest_final = scene.height.reduce((top, height, block) => (scene.final[block] ? Math.max(top, height) : top), -1);
  return scene;
}

// Return one block's values from a column that is indexed by block and replica.
function ofBlock(scene, column, block) {
  return column.subarray(block * scene.replicas, (block + 1) * scene.replicas);
}
