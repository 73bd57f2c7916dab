/**
 * Limits the memory of WebAssembly, which the `resourceLimits` of a thread don't count. A module declares its own
 * maximum, and the engine enforces it (WebAssembly Core Specification, 5.5.8 "Memory Section").
 */
import { DpsError } from '../../base/index.js'

const HEADER_BYTES = 8
const MEMORY_SECTION = 5
const HAS_MAXIMUM = 1
const PAGE_BYTES = 65_536

/** LEB128, padded to three bytes. They hold any number of pages. */
const encodePages = (pages: number) => [
  (pages & 127) | 128,
  ((pages >> 7) & 127) | 128,
  pages >> 14,
]

/**
 * Returns the module with another maximum for its memory, but at least the memory that it starts with.
 *
 * @param code a module of a dependency, never bytes of a user
 * @throws if the module doesn't define exactly one ordinary memory
 */
export function withMemoryLimit(code: Uint8Array, limitBytes: number): Uint8Array {
  let offset = HEADER_BYTES
  const readNumber = () => {
    for (let value = 0, factor = 1; ; factor *= 128) {
      const byte = code[offset++] ?? 0
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }
  while (offset < code.length) {
    const start = offset
    const [section, sizeBytes] = [readNumber(), readNumber()]
    const end = offset + sizeBytes
    if (section === MEMORY_SECTION) {
      const [count, flags, initial] = [readNumber(), readNumber(), readNumber()]
      if (count !== 1 || flags > HAS_MAXIMUM) break
      const maximum = Math.max(initial, Math.floor(limitBytes / PAGE_BYTES))
      const body = [count, HAS_MAXIMUM, ...encodePages(initial), ...encodePages(maximum)]
      const limited = Uint8Array.of(section, body.length, ...body)
      return Buffer.concat([code.subarray(0, start), limited, code.subarray(end)])
    }
    offset = end
  }
  throw new DpsError('INTERNAL', 'the memory of this WebAssembly module cannot be limited')
}
