/** Light or dark: the system's choice, until the user makes another. */
import { h, type View } from './dom.js';
import { recall, remember } from './storage.js';

const { dataset } = document.documentElement;

export function restoreTheme(): void {
  const theme = recall('localStorage', 'theme');
  if (theme !== null) dataset['theme'] = theme;
}

export function themeButton(): View {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const other = (dataset['theme'] ?? system) === 'dark' ? 'light' : 'dark';
  const click = () => {
    dataset['theme'] = other;
    remember('localStorage', 'theme', other);
  };
  return h('button', { type: 'button', click }, other === 'dark' ? 'Dark theme' : 'Light theme');
}
