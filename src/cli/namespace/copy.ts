/** The `cp` command. */
import { DpsError, toDpsError } from '../../base/index.js'
import type { CliCommand, Operand } from '../api/context.js'
import { entryAt } from '../api/paths.js'
import { clusterPath } from '../api/target.js'
import { usageError } from '../output/errors.js'
import { count, shown } from '../output/format.js'

/**
 * Timeout for a copy. It is long because a folder with millions of files takes thousands of
 * commits.
 */
const COPY_TIMEOUT_MS = 24 * 3600_000

/** Implements `cp`: copies a file, or with `-r` a folder, to another path in the drive. */
export const copy: CliCommand = async (context, [source, target], options) => {
  const [from, to] = [insideCluster(source), insideCluster(target)]
  const { client } = await context.node()
  const { signal } = context
  const isFolder = (await entryAt(client, from, { signal })).kind === 'directory'
  if (isFolder && options.recursive !== true) {
    throw new DpsError('FAILED_PRECONDITION', `${from} is a folder`, {
      hint: 'copy it and everything in it with: -r',
    })
  }
  const { ifVersion, ifTargetVersion } = options as Record<string, number | undefined>
  const request = { from, to, versionFrom: ifVersion, versionTo: ifTargetVersion }
  context.progress.waiting('copying')
  const copied = await client.namespace
    .copy(request, { signal, timeoutMs: COPY_TIMEOUT_MS })
    .catch((error) => {
      if (isFolder && toDpsError(error).code === 'RESOURCE_EXHAUSTED')
        context.note('a partial copy was left behind; remove it before you try again')
      throw error
    })
  const { path, version, replaced, files, directories } = copied
  const total = isFolder ? ` (${count(files, 'file')})` : ''
  if (context.json)
    context.value({ event: 'copied', from, path, version, replaced, files, directories })
  else context.line(`copied ${shown(from)} to ${shown(path)}${total}`)
}

/**
 * Parses an operand of `cp` as a path in the drive. A local path is rejected with a hint to use
 * `put` or `get`, because the `cp` command of other storage tools also uploads and downloads, and
 * users expect the same here.
 */
function insideCluster(given: Operand): string {
  try {
    return clusterPath(String(given))
  } catch (error) {
    if (!(error instanceof DpsError)) throw error
    throw usageError(
      error.message,
      'cp only copies within the drive; to upload or download files, use put or get',
    )
  }
}
