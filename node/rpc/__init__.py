"""The part of CometBFT 0.38's RPC that the nodes of `quorbit serve` answer. Only `http_server` needs aiohttp."""
