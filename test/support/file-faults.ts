/** The faults that a disk causes in a small file. */
import {
  existsSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'

/** Reading the start of this file fails with EIO. Only Linux has it. */
const UNREADABLE = '/proc/self/mem'

/**
 * Flips the lowest bit of a digit if the file has one near its start, so that a text usually still
 * parses.
 */
export function flipBit(path: string): void {
  const bytes = readFileSync(path)
  const digit = bytes.toString('latin1', 0, 32).search(/\d/)
  bytes[digit === -1 ? 10 : digit]! ^= 1
  writeFileSync(path, bytes)
}

const sizeOf = (path: string) => readFileSync(path).length

const FAULTS: Record<string, (path: string) => void> = {
  'a flipped bit': flipBit,
  'a zeroed block': (path) =>
    writeFileSync(path, readFileSync(path).fill(0, 0, Math.min(4096, sizeOf(path)))),
  'a truncation to half': (path) => truncateSync(path, sizeOf(path) >> 1),
  'a truncation to 0': (path) => truncateSync(path, 0),
  'a deletion': (path) => rmSync(path),
  ...(existsSync(UNREADABLE) && {
    'an I/O error': (path: string) => {
      // Replace the file atomically, because a running process may recreate it at any time.
      symlinkSync(UNREADABLE, `${path}.fault`)
      renameSync(`${path}.fault`, path)
    },
  }),
}

/** For `test.each`. */
export const FILE_FAULTS = Object.entries(FAULTS).map(([fault, inject]) => ({ fault, inject }))
