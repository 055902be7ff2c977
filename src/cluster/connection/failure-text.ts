/** Rewords network errors of a failed connection for the operator. Other messages pass unchanged. */
import { type Failure, isSilence } from '../../postgres/client/failure.js';

export function failureText({ kind, message }: Failure): string {
  if (!isSilence(kind)) return message;
  if (/ENOTFOUND|EAI_AGAIN/.test(message)) return `host name not found (${message})`;
  if (/ENOENT/.test(message)) return `no such socket (${message})`;
  if (kind === 'refused') return `connection refused${addressIn(message)}`;
  if (kind === 'timeout') return 'no answer in time';
  if (kind === 'unreachable') return `no route to host${addressIn(message)}`;
  return message;
}

function addressIn(message: string): string {
  const address = /(?:ECONNREFUSED|E\w+UNREACH|EHOSTDOWN) (\S+)/.exec(message)?.[1];
  return address === undefined ? '' : ` by ${address}`;
}
