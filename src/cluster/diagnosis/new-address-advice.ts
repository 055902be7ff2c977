/** What to do about servers that have moved. */

export const setAddressAdvice =
  'run pgkeeper set-address NAME=ADDRESS ... on each host, with every server that has moved';
