// Light or dark: as the system says, until the user chooses.

const system = matchMedia('(prefers-color-scheme: dark)');

/** Says `change`. Charts draw themselves again then. */
export const theme = new EventTarget();

function apply() {
  document.documentElement.dataset.theme = localStorage.getItem('theme') || (system.matches ? 'dark' : 'light');
  theme.dispatchEvent(new Event('change'));
}

export function followTheme() {
  system.addEventListener('change', apply);
  apply();
}

export function switchTheme() {
  const wantsDark = document.documentElement.dataset.theme !== 'dark';
  if (wantsDark === system.matches) localStorage.removeItem('theme');
  else localStorage.setItem('theme', wantsDark ? 'dark' : 'light');
  apply();
}
