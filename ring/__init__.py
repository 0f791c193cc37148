"""The hash ring in Redis: the store, the cached client that readers use, and the lifecycler of an instance."""
