/**
 * Compares the size of a local folder with the drive's free space before `put -r` or `sync add`
 * imports the folder.
 */
import { posix } from 'node:path'
import { toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { type FoundEntry, folderEntries } from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import { count, humanBytes } from '../output/format.js'

/**
 * Size, in bytes, above which an import is reported to the user. A smaller import is reported only
 * if it takes a large share of the free space.
 */
const NOTABLE_BYTES = 2 ** 30
const NOTABLE_SHARE = 0.5

export interface ImportSize {
  files: number
  sizeBytes: number
}

/**
 * Returns the number and total size of the files below a local folder. Unreadable entries are
 * skipped.
 *
 * @param visit called for each entry; returns false to skip the entry, or throws to abort the scan
 */
export async function measureFolder(
  folder: string,
  signal: AbortSignal,
  visit: (entry: FoundEntry) => Promise<boolean> | boolean = () => true,
): Promise<ImportSize> {
  const size = { files: 0, sizeBytes: 0 }
  for await (const entry of await folderEntries(folder, { signal }).catch(() => [])) {
    if ('error' in entry || !(await visit(entry))) continue
    const { files, sizeBytes } = entry.stats.isDirectory()
      ? await measureFolder(entry.path, signal, visit)
      : { files: 1, sizeBytes: Number(entry.stats.size) }
    if (entry.stats.isDirectory() || entry.stats.isFile()) {
      size.files += files
      size.sizeBytes += sizeBytes
    }
  }
  return size
}

/**
 * Returns the number of bytes of file data that can still be stored at a path in the drive, taking
 * replication into account.
 *
 * Returns undefined if the node doesn't know, if the caller lacks permission, or if the drive
 * offloads files to an overflow vault when it is full.
 *
 * @param policy the storage policy to assume; if empty, the path's own policy is used
 */
export async function freeBytesAt(
  client: ApiClient,
  path: string,
  { policy = '', signal }: { policy?: string; signal: AbortSignal },
): Promise<number | undefined> {
  const policyAt = (path: string): Promise<string> =>
    client.namespace.statPath({ path }, { signal }).then(
      (found) => found.policy,
      (error) => {
        if (toDpsError(error).code !== 'NOT_FOUND' || path === '/') throw error
        return policyAt(posix.dirname(path))
      },
    )
  try {
    const name = policy || (await policyAt(path)) || 'default'
    const { usableBytes, overflows, nodes } = await client.durability.showPolicy(
      { name },
      { signal },
    )
    return overflows || nodes === 0 ? undefined : usableBytes
  } catch {
    // Ignore the error, because the import itself will report it.
    signal.throwIfAborted()
    return undefined
  }
}

/**
 * Prints the size of a large import, and warns if it may not fit. It never rejects the import,
 * because files that the drive already has are deduplicated and take no additional space.
 *
 * @param init.advice the text that ends the warning
 * @param init.quiet prints only the warning, not the note about a large import
 */
export async function noteImportSize(
  context: CommandContext,
  client: ApiClient,
  init: {
    local: string
    path: string
    policy?: string
    advice: string
    quiet?: boolean
    includes?(entry: FoundEntry): boolean
  },
): Promise<void> {
  const { signal } = context
  const freeBytes = await freeBytesAt(client, init.path, { policy: init.policy ?? '', signal })
  if (freeBytes === undefined) return
  const size = await measureFolder(init.local, signal, init.includes)
  const text = importText(size, freeBytes)
  if (size.sizeBytes > freeBytes)
    context.note(`warning: ${text}. Unless most of it is already in the drive, ${init.advice}`)
  else if (!init.quiet && size.sizeBytes > Math.min(NOTABLE_BYTES, freeBytes * NOTABLE_SHARE))
    context.note(`note: ${text}`)
}

/**
 * Describes the size of an import, for example "the folder contains 300 files (1.5 GiB), and the
 * drive has 400 MiB free".
 */
export function importText({ files, sizeBytes }: ImportSize, freeBytes?: number): string {
  const free = freeBytes === undefined ? '' : `, and the drive has ${humanBytes(freeBytes)} free`
  return `the folder contains ${count(files, 'file')} (${humanBytes(sizeBytes)})${free}`
}
