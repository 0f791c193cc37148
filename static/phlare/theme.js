// Applies the stored theme, or else the system's, before the first paint. Not a module, because modules run too late.
(() => {
  const light = matchMedia('(prefers-color-scheme: light)');
  let chosenHere = null; // fallback for this page if storage is unavailable
  const choice = () => {
    try {
      return localStorage.getItem('phlare-theme') ?? chosenHere;
    } catch {
      return chosenHere;
    }
  };
  const paper = matchMedia('print'); // always print in the light theme
  const apply = () => {
    const chosen = paper.matches ? 'light' : choice();
    document.documentElement.dataset.theme =
      chosen === 'light' || chosen === 'dark' ? chosen : light.matches ? 'light' : 'dark';
    document.dispatchEvent(new Event('themechange'));
  };
  for (const query of [light, paper]) query.addEventListener('change', apply);
  addEventListener('storage', apply); // chosen in another tab
  document.addEventListener('themechosen', ({ detail }) => {
    chosenHere = detail;
    try {
      localStorage.setItem('phlare-theme', detail);
    } catch {
      /* chosenHere has it */
    }
    apply();
  });
  apply();
})();
