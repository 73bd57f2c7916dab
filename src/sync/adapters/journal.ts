/**
 * A write-ahead journal for writes that are too large for one LevelDB batch, because LevelDB holds
 * several copies of a batch in memory. See docs/internals/clients.md#memory-of-sync.
 */
import { createHash } from 'node:crypto'
import { closeSync, fsyncSync, openSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { DpsError } from '../../base/index.js'

const PAGE_CHARS = 256 * 1024

/**
 * A page of records, as parallel arrays of keys and values. A missing value means that the key is
 * deleted.
 */
export type RecordPage = [keys: string[], values: (string | undefined | null)[]]

/** Length and SHA-256 of each page in the journal file. */
export type JournalIndex = [sizeBytes: number, hash: string][]

/** Groups records into pages of about `PAGE_CHARS` characters each. */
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

/**
 * Overwrites the journal file with the given pages and returns their index. The content is fsynced,
 * but the directory entry is not. The function is synchronous so that all pages reflect the same
 * moment.
 */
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

/**
 * Yields the pages of a journal file, verifying each one against the index. System errors are
 * passed through.
 * @throws DATA_LOSS if a page does not match its hash
 */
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
