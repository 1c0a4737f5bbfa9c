"""What the connections between nodes and processes share: RPC errors, streams, batches and the table of ports."""
