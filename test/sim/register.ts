/**
 * The simulator's own command, which changes a register of text. It is simple enough that histories
 * of millions of operations can be checked. The simulator adds it to the table of commands when it
 * is bundled.
 */
import type { CommandHandler } from '../../src/metadata/state-machine/index.js'
import { keyOf, PREFIX } from '../../src/metadata/state-machine/keys.js'

export interface RegisterCommand {
  type: 'simRegister'
  /** `put` replaces the text, `append` adds to it. */
  put: boolean
  key: string
  value: string
}

export const SIM_REGISTER: CommandHandler<
  'simRegister',
  Omit<RegisterCommand, 'type'>,
  { length: number }
> = {
  type: 'simRegister',
  tag: 900,
  encode: ({ put, key, value }) => Buffer.from(`${put ? '=' : '+'}${key} ${value}`),
  decode: (bytes) => {
    const text = Buffer.from(bytes).toString()
    const space = text.indexOf(' ')
    const [key, value] = [text.slice(1, space), text.slice(space + 1)]
    return { put: text[0] === '=', key, value }
  },
  apply: ({ view }, { put, key, value }) => {
    const at = registerKey(key)
    const before = put ? undefined : view.get(at)
    const after = (before === undefined ? '' : textOf(before.bytes)) + value
    view.put(at, Buffer.from(after))
    return { length: after.length }
  },
  encodeResult: ({ length }) => Buffer.from(String(length)),
  decodeResult: (bytes) => ({ length: Number(textOf(bytes)) }),
}

export function registerKey(key: string): string {
  // Among the entries of the namespace, so that blocks seal it.
  return keyOf(PREFIX.entries, 'register ', key)
}

export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString()
}
