"""Protocol Buffers definitions and the modules generated from them."""
