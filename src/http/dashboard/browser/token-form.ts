/** Asks for the token of http_token_file. */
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
      'It is in the file that pg_keeper.http_token_file names. This tab keeps it until you close it.',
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
