/** The `events` command, which streams changes to the namespace. */

import type { EntryChange } from '../../api-protocol/index.js'
import { isPosition } from '../../client/index.js'
import type { CliCommand } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

/**
 * Implements `events`: prints each change to the namespace until the user presses Ctrl-C or the
 * node stops.
 */
export const events: CliCommand = async (context, _args, options) => {
  const since = options.since as string | undefined
  if (since !== undefined && !isPosition(since))
    throw usageError(
      `${shown(since)} is not a valid position`,
      'use a position printed by: dps-node events --json',
    )
  const { client } = await context.running()
  const changes = await client.changes({ since, signal: context.signal })
  let known = changes.since
  if (context.json && since === undefined) context.value({ event: 'reset', position: known })
  for await (const change of changes) {
    const { position } = change
    if (change.kind !== 'reset') {
      const moved = position !== known && { position }
      if (context.json) context.value({ ...changeJson(change), ...moved })
      else context.line(changeLine(change))
    } else if (context.json) context.value({ event: 'reset', position })
    else {
      context.note(
        'warning: some changes were skipped, because this node no longer has a complete record since that position',
      )
    }
    known = position
    if (context.out.closed) return
  }
}

/**
 * Converts a change to its `--json` form. The `from` field is omitted unless the entry was moved.
 */
export function changeJson({ kind, path, from, version }: EntryChange): Record<string, unknown> {
  return { event: kind, path, ...(from !== '' && { from }), version }
}

/** Formats a change as one line of text, such as `moved /a to /b`. */
export function changeLine({ kind, path, from }: EntryChange): string {
  return from === '' ? `${kind} ${shown(path)}` : `${kind} ${shown(from)} to ${shown(path)}`
}
