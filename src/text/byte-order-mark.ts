/** Windows programs begin a UTF-8 file with a byte order mark. PostgreSQL and the shell take it for text. */

export const withoutByteOrderMark = (text: string): string => text.replace(/^\ufeff/, '');
