/** Asks for the HTTP token. */
import { h, type View } from './dom.js';
import { panel } from './parts.js';
import type { Session } from './session.js';

export function tokenForm(session: Session): View {
  const submit = (event: Event) => {
    event.preventDefault();
    session.useToken(String(new FormData(event.target as HTMLFormElement).get('token')).trim());
  };
  return panel(
    'sign-in',
    'This dashboard needs a token',
    null,
    h(
      'p.note',
      {},
      'On a node, run ',
      h('code', {}, 'pgkeeper uri --dashboard'),
      ' and open the link that it prints. Or paste the token here. This tab keeps the token until you close it.',
    ),
    h(
      'form',
      { submit },
      h('label', { for: 'token' }, 'Token'),
      h('input', {
        id: 'token',
        name: 'token',
        type: 'password',
        required: true,
        autofocus: true,
        pattern: '\\s*[!-~]+\\s*',
        title: 'printable ASCII characters, without spaces',
        autocomplete: 'current-password',
      }),
      h('button', { type: 'submit' }, 'Show the cluster'),
    ),
    session.tokenRequest === 'wrong' && h('p.refusal', { role: 'alert' }, 'The node refused that token.'),
  );
}
