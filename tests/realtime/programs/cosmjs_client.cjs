// Uses a served ledger through CosmJS, and prints what it saw: node cosmjs_client.cjs URL TRANSACTION_IN_HEX...
const { connectComet } = require("@cosmjs/tendermint-rpc");

async function main(url, first, second) {
  const client = await connectComet(url);
  const done = await client.broadcastTxCommit({ tx: Buffer.from(first, "hex") });
  const found = await client.tx({ hash: done.hash });
  const { block } = await client.block(done.height);
  const answer = await client.abciQuery({ path: "balance", data: Buffer.from("dave") });
  const hex = (bytes) => Buffer.from(bytes).toString("hex");
  console.log(JSON.stringify({
    client: client.constructor.name,
    codes: [done.checkTx.code, done.txResult.code, (await client.broadcastTxSync({ tx: Buffer.from(second, "hex") })).code],
    transactions: [found.tx, ...block.txs].map(hex),
    heights: [done.height, found.height, block.header.height],
    balance: Buffer.from(answer.value).toString(),
    latest: (await client.status()).syncInfo.latestBlockHeight,
    first: (await client.block(1)).block.header.height,
    validators: (await client.genesis()).validators.length,
  }));
}

main(...process.argv.slice(2));
