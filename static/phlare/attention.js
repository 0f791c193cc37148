// The home page is rendered by the server and works without scripts. Reload it when its tab becomes visible again.
document.addEventListener('visibilitychange', () => { if (!document.hidden) location.reload(); });
