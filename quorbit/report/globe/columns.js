// Unpacks the blob written by quorbit/report/globe/packed_columns.py into typed arrays.

const ARRAYS = {
  u1: Uint8Array, u2: Uint16Array, u4: Uint32Array,
  i1: Int8Array, i2: Int16Array, i4: Int32Array,
  f4: Float32Array, f8: Float64Array,
};

async function unpackColumns(columns, base64) {
  const packed = Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
  const inflated = new Blob([packed]).stream().pipeThrough(new DecompressionStream("deflate"));
  const bytes = await new Response(inflated).arrayBuffer();
  return Object.fromEntries(Object.keys(columns).map((name) => [name, unpackColumn(columns, bytes, name)]));
}

function unpackColumn(columns, bytes, name) {
  const { type, shape, at, scale, none } = columns[name];
  const codes = new ARRAYS[type](bytes, at, shape.reduce((product, length) => product * length, 1));
  if (scale === undefined) return codes;
  const steps = typeof scale === "string" ? unpackColumn(columns, bytes, scale) : null;
  const width = shape[shape.length - 1];
  return Float32Array.from(codes, (code, index) => {
    if (code === none) return NaN;
    return code * (steps ? steps[Math.floor(index / width)] : scale);
  });
}
