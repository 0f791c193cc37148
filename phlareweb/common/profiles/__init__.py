"""What profiles contain: their types, their frames and the binaries behind them."""
