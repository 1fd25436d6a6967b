// Search for endpoints, replicas and blocks by name.

const MOST_OFFERED = 12;

// Resolve a search text to { place } or { block }, or null if nothing matches.
function find(scene, text) {
  const wanted = text.trim().toLowerCase(), [, kind, number] = wanted.match(/^(replica|follower|block)?[\s/]*(\d+)$/) ?? [];
  if (kind === "replica" || kind === "follower") return number < scene.replicas ? { place: scene.member[number] } : null;
  if (kind === "block") return blockCalled(scene, number);
  const exact = scene.names.findIndex((name) => name.toLowerCase() === wanted);
  const place = exact >= 0 ? exact : scene.names.findIndex((name) => name.toLowerCase().endsWith(`/${wanted}`));
  return place >= 0 ? { place } : blockCalled(scene, wanted.replace(/^block\s*/, ""));
}

// Say that nothing matches a search text. A block may lie beyond the part of the run that is shown.
function notFound(text) {
  const shownPart = $("shown-part")?.textContent;
  const mayBeLater = shownPart && /^(block.*|[\da-f]+)$/i.test(text.trim());
  return mayBeLater ? `${shownPart} No block there is called “${text}”.` : `Nothing here is called “${text}”.`;
}

// Find a block by its height, preferring the final one, or by a prefix of its hash.
function blockCalled(scene, name) {
  const blocks = Array.from(scene.height.keys());
  const named = blocks.filter((block) => String(scene.height[block]) === name);
  const block = named.find((each) => scene.final[each]) ?? named[0]
    ?? blocks.find((each) => name.length >= 4 && blockName(scene, each).startsWith(name.slice(0, 8)));
  return block === undefined ? null : { block };
}

// Return the endpoint names that contain a text, for autocompletion.
function offers(scene, text) {
  const wanted = text.trim().toLowerCase();
  return wanted ? scene.names.filter((name) => name.toLowerCase().includes(wanted)).slice(0, MOST_OFFERED) : [];
}
