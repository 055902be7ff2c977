/** The script of every page: the search box, and a button that copies a command. The pages can be read without it. */
import { startSearchBox } from './search-box.ts';

function find<Kind extends HTMLElement>(selector: string): Kind {
  return document.querySelector(selector) as Kind;
}

function addCopyButton(block: Element): void {
  const text = block.textContent.trimEnd();
  const button = document.createElement('button');
  button.textContent = 'Copy';
  button.addEventListener('click', async () => {
    await navigator.clipboard.writeText(text);
    button.textContent = 'Copied';
  });
  button.addEventListener('blur', () => {
    button.textContent = 'Copy';
  });
  block.append(button);
}

startSearchBox(
  find('#search'),
  find('#search input'),
  find('#results'),
  new URL(find<HTMLAnchorElement>('#home').href),
);
// Over plain HTTP, a browser gives a page no clipboard.
if (window.isSecureContext) for (const block of document.querySelectorAll('.command')) addCopyButton(block);
