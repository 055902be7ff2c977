/** Makes passwords for pgkeeper's roles, and the form in which a server stores one. */
import { createHash, createHmac, pbkdf2Sync, randomBytes } from 'node:crypto';
import { normalizePassword } from './saslprep.js';

export function generatePassword(): string {
  return randomBytes(24).toString('base64url');
}

/** What pg_authid stores (RFC 5803). The server accepts it in place of the password, which is then not logged. */
export function scramVerifier(password: string, salt: Buffer = randomBytes(16)): string {
  const iterations = 4096;
  const salted = pbkdf2Sync(normalizePassword(password), salt, iterations, 32, 'sha256');
  const keyFor = (side: string): Buffer => createHmac('sha256', salted).update(`${side} Key`).digest();
  const stored = createHash('sha256').update(keyFor('Client')).digest('base64');
  return `SCRAM-SHA-256$${iterations}:${salt.toString('base64')}$${stored}:${keyFor('Server').toString('base64')}`;
}

/** True if `stored` is a result of scramVerifier for that password. */
export function isVerifierOf(stored: string, password: string): boolean {
  return stored === scramVerifier(password, Buffer.from(stored.split(/[$:]/)[2] ?? '', 'base64'));
}
