/** Compares the size of a local folder with the free space of the drive, before `put -r` or `sync add` imports it. */
import { posix } from 'node:path'
import { toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { type FoundEntry, folderEntries } from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import { count, humanBytes } from '../output/format.js'

/** A smaller import is mentioned only if it takes a large share of the free space. */
const NOTABLE_BYTES = 2 ** 30
const NOTABLE_SHARE = 0.5

export interface ImportSize {
  files: number
  sizeBytes: number
}

/**
 * Adds up the files below a local folder. Entries that can't be read are left out.
 *
 * @param visit gets each entry, and returns false to leave it out. It may throw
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
 * Returns how many bytes of files still fit at a path of the drive, with their copies. Undefined if the node doesn't
 * know that, doesn't tell this caller, or moves files to an overflow vault when it is full.
 *
 * @param policy empty for that of the path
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
    // The import itself reports what is wrong.
    signal.throwIfAborted()
    return undefined
  }
}

/**
 * Says what an import will take if it is large, and warns if it may not fit. It doesn't refuse, because files that the
 * drive already has take no more space.
 *
 * @param init.advice ends the warning
 * @param init.quiet prints only the warning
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
    context.note(`warning: ${text}. Unless the drive has most of it already, ${init.advice}`)
  else if (!init.quiet && size.sizeBytes > Math.min(NOTABLE_BYTES, freeBytes * NOTABLE_SHARE))
    context.note(`note: ${text}`)
}

/** Returns a text like "the folder has 1.5 GiB in 300 files, and the drive has 400 MiB free". */
export function importText({ files, sizeBytes }: ImportSize, freeBytes?: number): string {
  const free = freeBytes === undefined ? '' : `, and the drive has ${humanBytes(freeBytes)} free`
  return `the folder has ${humanBytes(sizeBytes)} in ${count(files, 'file')}${free}`
}
