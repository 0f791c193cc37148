"""The hash ring in Redis: the store, a caching client for readers, and the lifecycler for an instance's membership."""
