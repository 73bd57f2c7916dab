/**
 * A write-ahead file for a write that is too large for one batch, of which LevelDB needs several copies in memory. See
 * docs/decisions/0137-the-memory-of-a-device.md.
 */
import { createHash } from 'node:crypto'
import { closeSync, fsyncSync, openSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { DpsError } from '../../base/index.js'

const PAGE_CHARS = 256 * 1024

/** Keys, and their values at the same positions. A key without a value is deleted. */
export type RecordPage = [keys: string[], values: (string | undefined | null)[]]

/** The length and the SHA-256 of each page in the file. */
export type JournalIndex = [sizeBytes: number, hash: string][]

export function* pagesOf(
  records: Iterable<[string, string | undefined]>,
): Generator<RecordPage, undefined> {
  let page: RecordPage = [[], []]
  let chars = 0
  for (const [key, value] of records) {
    page[0].push(key)
    page[1].push(value)
    chars += key.length + (value?.length ?? 0)
    if (chars < PAGE_CHARS) continue
    yield page
    page = [[], []]
    chars = 0
  }
  if (page[0].length > 0) yield page
}

/** Replaces the file. Its bytes are durable afterwards, its name isn't. Synchronous, so that all pages are from one moment. */
export function writeJournal(path: string, ...sources: Iterable<RecordPage>[]): JournalIndex {
  const fd = openSync(path, 'w', 0o600)
  try {
    const index: JournalIndex = []
    for (const pages of sources) {
      for (const page of pages) {
        const text = JSON.stringify(page)
        writeFileSync(fd, text)
        index.push([Buffer.byteLength(text), hashOf(text)])
      }
    }
    fsyncSync(fd)
    return index
  } finally {
    closeSync(fd)
  }
}

/** @throws DATA_LOSS if a page is not as the index says; the errors of the system */
export async function* readJournal(path: string, index: JournalIndex): AsyncGenerator<RecordPage> {
  const file = await open(path)
  try {
    const buffer = Buffer.alloc(Math.max(...index.map(([sizeBytes]) => sizeBytes)))
    for (const [sizeBytes, hash] of index) {
      const { bytesRead } = await file.read(buffer, 0, sizeBytes)
      const bytes = buffer.subarray(0, bytesRead)
      if (hashOf(bytes) !== hash) throw new DpsError('DATA_LOSS', `${path} is damaged`)
      yield JSON.parse(bytes.toString())
    }
  } finally {
    await file.close()
  }
}

function hashOf(data: string | Uint8Array): string {
  return createHash('sha256').update(data).digest('base64')
}
