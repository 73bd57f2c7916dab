/** What the `pin` commands do with names that follow updates. */
import type { NamePin, NameStatus, PinListResponse } from '../../api-protocol/index.js'
import { DpsError, isNameLabel } from '../../base/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { type NamedTarget, parseAnyTarget } from '../api/target.js'
import { TICKET_PREFIX } from '../api/ticket.js'
import { usageError } from '../output/errors.js'
import { humanBytes, shown } from '../output/format.js'

/** A name as a person gives it. Without a ticket, its publisher and its secret are empty. */
export type GivenName = Pick<NameStatus, 'publisher' | 'label' | 'secret'>

/** Returns the target of a named ticket, or undefined for any other argument. */
export async function namedTicketOf(given: string): Promise<NamedTarget | undefined> {
  const target = given.startsWith(TICKET_PREFIX) ? await parseAnyTarget(given) : undefined
  if (target === undefined || !('label' in target)) return undefined
  if (target.names.length === 0) return target
  throw usageError('a name can be pinned only as a whole', 'omit the path after the ticket')
}

/** Returns the name that a label or a named ticket stands for, or undefined for any other argument. */
export async function givenNameOf(given: string): Promise<GivenName | undefined> {
  if (isNameLabel(given)) return { publisher: '', label: given, secret: '' }
  const target = await namedTicketOf(given)
  return (
    target && {
      publisher: target.publisher.peerId,
      label: target.label,
      secret: target.secret ?? '',
    }
  )
}

/** Checks whether a listed pin is that of a name. */
export function isPinOf(name: GivenName, { named }: PinListResponse): boolean {
  const { publisher, label, isGuessable } = named?.newest ?? {}
  if (label !== name.label) return false
  // A publisher has at most two names with one label: one with a secret, and one without.
  return name.publisher === '' || (name.publisher === publisher && isGuessable === !name.secret)
}

/**
 * Returns the request that follows a named ticket.
 *
 * @throws a usage error if an option doesn't apply to a name
 */
export function followRequestOf(target: NamedTarget, options: Options) {
  if (options.ttl !== undefined || options.policy !== undefined) {
    throw usageError(
      `${options.ttl === undefined ? '--policy' : '--ttl'} can't be used to follow a name`,
      'to keep one version, pin the CID that this command prints: dps-node stat TICKET',
    )
  }
  if (options.maxSize === 0) throw usageError('--max-size must be greater than 0')
  const follow = {
    publisher: target.publisher.peerId,
    label: target.label,
    secret: target.secret ?? '',
    peers: [target.publisher, ...(target.holders ?? [])],
    sizeBytesMax: (options.maxSize as number | undefined) ?? 0,
  }
  return { name: (options.name as string | undefined) ?? target.ticketName ?? '', follow }
}

/** Prints that a name is now followed, and with which limit. */
export async function printFollowed(
  context: CommandContext,
  name: GivenName,
  summary: { cid: string },
): Promise<void> {
  const { client } = await context.node()
  for await (const pin of client.content.pinList({}, { signal: context.signal })) {
    if (!isPinOf(name, pin)) continue
    const named = pin.named!
    if (context.json) return context.value({ event: 'pinned', ...summary, named })
    context.line(`pinned ${summary.cid}`)
    return context.noteAsIs(
      `following ${shown(name.label)}, now at version ${named.version}; new versions of up to ${humanBytes(named.sizeBytesMax)} are fetched (change that with --max-size)`,
    )
  }
  throw new DpsError('ABORTED', `${shown(name.label)} was unpinned meanwhile`)
}

/** Says what `pin rm` has done to a name. */
export function unpinnedNameText({ newest, isOwn }: NamePin): string {
  return `${isOwn ? 'ended' : 'stopped following'} ${shown(newest!.label)}`
}

/** Returns the fields of `pin rm --json` about names, if there were any. */
export function unpinnedNameJson(names: NamePin[]) {
  const json = ({ newest, isOwn }: NamePin) => {
    return { label: newest!.label, publisher: newest!.publisher, isEnded: isOwn }
  }
  return names.length > 0 ? { names: names.map(json) } : {}
}
