// Uses a node through CosmJS's high-level client, and prints what it saw: node stargate_client.cjs URL TRANSACTION_IN_HEX
const { StargateClient } = require("@cosmjs/stargate");
const { connectComet } = require("@cosmjs/tendermint-rpc");

async function main(url, transaction) {
  const client = await StargateClient.connect(url);
  const comet = await connectComet(url);
  const done = await client.broadcastTx(Buffer.from(transaction, "hex"), 100_000, 10);
  await comet.health();
  console.log(JSON.stringify({
    chain: await client.getChainId(),
    code: done.code,
    heights: [done.height, (await client.getTx(done.transactionHash)).height, (await comet.abciInfo()).lastBlockHeight],
    hashes: [done.transactionHash, ...(await client.searchTx([{ key: "tx.height", value: done.height }])).map((tx) => tx.hash)],
    missing: await client.getTx("00".repeat(32)),
    results: (await comet.blockResults(done.height)).results.length,
    powers: (await comet.validatorsAll()).validators.map((each) => Number(each.votingPower)),
    submitted: (await comet.broadcastTxAsync({ tx: Buffer.from("x") })).hash.length,
    websocket: await StargateClient.connect(url.replace("http", "ws")).catch((error) => JSON.parse(error.message).data),
  }));
  process.exit(); // the websocket would reconnect
}

main(...process.argv.slice(2));
