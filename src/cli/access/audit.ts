/** The `audit` command, which prints the audit log. */

import type { AuditEntry } from '../../api-protocol/index.js'
import type { CliCommand } from '../api/context.js'
import { pastTime } from '../options.js'
import { localTime, shown } from '../output/format.js'
import { withoutTrailingSlash } from './folders.js'

interface AuditOptions {
  count?: number
  since?: string
  user?: string
  path?: string
  refused?: boolean
}

/**
 * Runs `audit`: lists the audit log entries (changes and rejected requests) that match the filters,
 * oldest first.
 */
export const audit: CliCommand = async (context, _, options) => {
  const { count: limit, since, user: who = '', path = '', refused } = options as AuditOptions
  const { client } = await context.running()
  const request = {
    limit,
    who,
    path: path && withoutTrailingSlash(path),
    refusedOnly: refused === true,
    ...(since !== undefined && { sinceMs: pastTime('--since', since) }),
  }
  const { entries } = await client.access.listAudit(request, { signal: context.signal })
  // Print the newest entry last, as other logs do.
  entries.reverse()
  if (context.json) for (const entry of entries) context.value(jsonOf(entry))
  else if (entries.length > 0) context.table(entries.map(rowOf), 4)
  else context.note('no changes or refused requests found')
}

function jsonOf(entry: AuditEntry) {
  const { timeUs, who, from, method, paths, subject, code, requestId, count, nodeName, peerId } =
    entry
  const node = peerId === '' ? null : { name: nodeName, peerId }
  const time = new Date(timeUs / 1000).toISOString()
  return { time, who, from, node, method, paths, subject, code, requestId, repeated: count }
}

function rowOf(entry: AuditEntry): string[] {
  const { timeUs, who, from, method, paths, subject, code, count, nodeName, peerId } = entry
  const node = nodeName || peerId
  const what = [...paths, subject].filter((text) => text !== '').map(shown)
  const times = count > 0 ? ` (${count} more)` : ''
  return [
    localTime(timeUs / 1000),
    shown(node === '' ? who : `${who} on ${node}`),
    shown(from),
    actionOf(method),
    what.join(', '),
    code + times,
  ]
}

/**
 * Turns an RPC method name into a label for the table: `NamespaceService/RemovePath` becomes
 * `remove path`.
 */
function actionOf(method: string): string {
  const name = method.split('/').at(-1)!
  return name.replace(/(?<=[a-z0-9])[A-Z]/g, (letter) => ` ${letter}`).toLowerCase()
}
