/** The `quota` subcommands. */

import type { Quota } from '../../api-protocol/index.js'
import type { CliCommand } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { expectedOf, sizeArgument } from '../options.js'
import { count, humanBytes, shown } from '../output/format.js'

/** Implements `quota ls`: lists the folders that have a quota, with their usage. */
export const quotaList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { quotas } = await client.namespace.listQuotas({}, { signal: context.signal })
  if (context.json) {
    for (const quota of quotas) context.value({ path: quota.path, ...quotaJson(quota) })
    return
  }
  if (quotas.length === 0) {
    context.note('no folder has a quota; set one with: dps-node quota set /photos 100GB')
    return
  }
  context.table(
    quotas.map((quota) => [shown(quota.path), ...quotaCells(quota)]),
    0,
  )
}

/** Converts a quota's limits and usage to their `--json` form. */
export function quotaJson(quota: Quota) {
  const {
    limitBytes,
    usedBytes,
    uploadBytes,
    pastBytes,
    pastLimitBytes,
    historyBytes,
    entries,
    entriesLimit,
  } = quota
  return {
    limitBytes,
    usedBytes,
    uploadBytes,
    pastBytes,
    pastLimitBytes,
    historyBytes,
    entries,
    entriesLimit,
  }
}

/**
 * Formats a quota's usage as two table cells: the size of the current files, and everything else
 * that counts towards the quota.
 */
export function quotaCells(quota: Quota): [string, string] {
  const { usedBytes, limitBytes, pastBytes, pastLimitBytes, uploadBytes, historyBytes } = quota
  const more = [
    `${quota.entries} of ${quota.entriesLimit} entries`,
    pastBytes > 0 && `trash and versions ${humanBytes(pastBytes)} of ${humanBytes(pastLimitBytes)}`,
    uploadBytes > 0 && `unfinished uploads ${humanBytes(uploadBytes)}`,
    historyBytes > 0 && `history ${humanBytes(historyBytes)}`,
  ]
  return [`${humanBytes(usedBytes)} of ${humanBytes(limitBytes)}`, more.filter(Boolean).join(', ')]
}

/**
 * Implements `quota cancel-uploads`: cancels the unfinished uploads that count towards a folder's
 * quota.
 */
export const quotaCancelUploads: CliCommand = async (context, [given]) => {
  const { client } = await context.running()
  const path = clusterPath(String(given))
  const { uploads } = await client.namespace.cancelUploads({ path }, { signal: context.signal })
  if (context.json) context.value({ event: 'cancelled', path, uploads })
  else context.line(`cancelled ${count(uploads, 'upload')} in ${shown(path)}`)
}

/** Implements `quota set`: sets the size limit of a folder. */
export const quotaSet: CliCommand = async (context, [path, size], options) => {
  const limitBytes = sizeArgument('<size>')(String(size))
  const { client } = await context.running()
  const request = { path: clusterPath(String(path)), limitBytes }
  await client.namespace.setQuota(
    { ...request, ...expectedOf(options) },
    { signal: context.signal },
  )
  if (context.json) context.value({ event: 'set', ...request })
  else context.line(`${shown(request.path)} is now limited to ${humanBytes(request.limitBytes)}`)
}

/** Implements `quota rm`: removes the size limit of a folder. */
export const quotaRemove: CliCommand = async (context, [given], options) => {
  const { client } = await context.running()
  const path = clusterPath(String(given))
  const request = { path, limitBytes: 0, ...expectedOf(options) }
  await client.namespace.setQuota(request, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', path })
  else context.line(`${shown(path)} no longer has a quota`)
}
