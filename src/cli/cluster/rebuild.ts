/**
 * The `history import` and `history rebuild` commands, which recreate paths from an exported
 * history.
 */

import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { temporaryBeside } from '../../localfs/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { canonicalCid, clusterPath } from '../api/target.js'
import { downloadOptions } from '../content/cat.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, grouped, localTime, shown } from '../output/format.js'

/** Timeout for a rebuild or import. It is long because every path is rewritten. */
const REBUILD_TIMEOUT_MS = 3600_000

/**
 * Runs `history rebuild`: rebuilds the cluster's metadata from an exported history, given as a file
 * or a CID.
 */
export const historyRebuild: CliCommand = async (context, _, { from }) => {
  const { client } = await context.node()
  const { signal } = context
  const answer = await withFile(context, client, String(from), (path) =>
    client.history.rebuild({ path }, { signal, timeoutMs: REBUILD_TIMEOUT_MS }),
  )
  const { clusterId, height, time, files, folders, links, keptAside } = answer
  if (context.json) {
    context.value({ clusterId, height, time, files, folders, links, keptAside })
    return
  }
  const contents = `${count(files, 'file')} in ${count(folders, 'folder')}`
  context.line(
    `rebuilt the cluster from block ${grouped(height)} (${localTime(time)}): ${contents}`,
  )
  context.note('invite the nodes that have the files: dps-node cluster invite')
}

/**
 * Runs `history import`: imports the paths of an exported history into a folder. Exits with code 3
 * if any entry could not be imported.
 */
export const historyImport: CliCommand = async (context, [file], { to, intoShared }) => {
  const target = to === undefined ? '/' : clusterPath(String(to))
  const { client } = await context.node()
  const { signal } = context
  const answer = await withFile(context, client, String(file), (path) =>
    client.history.importHistory(
      { path, target, intoShared: intoShared === true },
      { signal, timeoutMs: REBUILD_TIMEOUT_MS },
    ),
  )
  const { height, time, files, failed, failures } = answer
  if (context.json) context.value({ height, time, files, failed, path: target })
  else context.line(`imported ${count(files, 'file')} as of ${localTime(time)} to ${shown(target)}`)
  for (const failure of failures) context.noteAsIs(`warning: ${failure}`)
  if (failed > failures.length) context.note(`warning: ${grouped(failed)} entries failed in total`)
  return failed === 0 ? 0 : EXIT_PARTIAL
}

/**
 * Calls `use` with the local path of an exported history. If `given` is a CID instead of a file,
 * the export is first downloaded to a temporary file, which is deleted afterwards.
 */
export async function withFile<T>(
  context: CommandContext,
  client: ApiClient,
  given: string,
  use: (path: string) => Promise<T>,
): Promise<T> {
  const path = resolve(context.io.cwd, given)
  if (existsSync(path)) return use(path)
  const cid = await canonicalCid(given).catch(() => undefined)
  if (cid === undefined) {
    throw new DpsError('NOT_FOUND', `${given}: no such file, and not a CID`, { exitCode: 4 })
  }
  // Use the data directory because both this command and the node can read it.
  const temporary = temporaryBeside(join(context.settings.dataDir, 'history'))
  try {
    const { body } = await client.download(cid, downloadOptions(context))
    await writeFile(temporary, body, { flag: 'wx', mode: 0o600 })
    return await use(temporary)
  } finally {
    await rm(temporary, { force: true })
  }
}
