/** `events`: follows the changes of the namespace. */

import type { EntryChange } from '../../contract/index.js'
import type { CliCommand } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

/** Ends only with Ctrl-C, or when the node stops. */
export const events: CliCommand = async (context, _args, options) => {
  const since = options.since === undefined ? {} : { since: positionOf(String(options.since)) }
  const { client } = await context.running()
  const { signal } = context
  for await (const page of client.namespace.followChanges(since, { signal })) {
    const { position, isReset, changes } = page
    const at = `${position?.clusterId}:${position?.index}`
    if (context.json && isReset) context.value({ event: 'reset', position: at })
    else if (isReset && options.since !== undefined) {
      context.note(
        'warning: changes are missing here: this node no longer has all changes since that position',
      )
    }
    const last = changes.at(-1)
    for (const change of changes) {
      // Only the last change of an answer gets a position. Continuing from there misses no change.
      if (context.json)
        context.value({ ...changeJson(change), ...(change === last && { position: at }) })
      else context.line(changeLine(change))
    }
    if (context.out.closed) return
  }
}

export function changeJson({ kind, path, from, version }: EntryChange): Record<string, unknown> {
  return { event: kind, path, ...(from !== '' && { from }), version }
}

export function changeLine({ kind, path, from }: EntryChange): string {
  return from === '' ? `${kind} ${shown(path)}` : `${kind} ${shown(from)} to ${shown(path)}`
}

function positionOf(text: string): { clusterId: string; index: number } {
  const [, clusterId, index] = /^([^:]+):(\d+)$/.exec(text) ?? []
  if (clusterId !== undefined) return { clusterId, index: Number(index) }
  throw usageError(`${shown(text)} is not a position`, 'take it from: dps-node events --json')
}
