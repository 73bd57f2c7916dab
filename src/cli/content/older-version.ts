/**
 * Suggests an older version of a name when the newest one can't be fetched. It is never used
 * automatically, because a peer could then roll a reader back by withholding data.
 */
import { DpsError, shellWord, toDpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { ticketNeedsTemporaryPeer } from '../api/fetching.js'
import { describeVersion, NameReader, type NameVersion } from '../api/named-target.js'
import { isInterruption } from '../api/retrying-node.js'
import type { NamedTarget } from '../api/target.js'
import { formatTicket } from '../api/ticket-codec.js'
import { nameOfTarget } from '../local/get-place.js'
import { isMissing } from '../local/write-folder.js'

/** Returns the error of a failed `get`, which suggests an older version if that may help. */
export function getError(error: unknown, version: NameVersion, options: Options): unknown {
  if (version.older === undefined || !isUnfetchable(error)) return error
  // With --force, the output may be a newer download, which must not be overwritten.
  const isUpdate = options.force === true && options.output !== '-'
  const output = isUpdate ? separateName(version) : (options.output as string | undefined)
  return unfetchable(error, version, getHint(version, output))
}

/** Suggests an older version, if there is one, after `get` has saved only a part of the newest. */
export function noteOlder(context: CommandContext, version: NameVersion): void {
  if (version.older === undefined) return
  context.noteAsIs(`note: an older version is still offered: ${describeVersion(version.older)}`)
  context.note(getHint(version, separateName(version)))
}

/** Like {@link getError}, for a command that only reads. See `TargetReading.hintFor`. */
export function readError(
  error: unknown,
  version: NameVersion,
  hintFor: (target: string) => string,
): unknown {
  if (version.older === undefined || !isUnfetchable(error)) return error
  const hint = `to read that version, ${hintFor(shellWord(olderTarget(version)))}`
  return unfetchable(error, version, hint)
}

/** Like {@link getError}, for a `pin add` that could not start following a name. */
export async function followError(context: CommandContext, named: NamedTarget, error: unknown) {
  if (!isUnfetchable(error) || (await ticketNeedsTemporaryPeer(context))) return error
  const version = await (await NameReader.open(context, named)).newest().catch(() => undefined)
  if (version?.older === undefined) return error
  const hint = `to pin that version without following the name, run: dps-node pin add ${olderTicket(version)}`
  return unfetchable(error, version, hint)
}

function isUnfetchable(error: unknown): boolean {
  return isMissing(error) && !isInterruption(error)
}

function unfetchable(cause: unknown, version: NameVersion, hint: string): DpsError {
  const { code, reason, message, exitCode } = toDpsError(cause)
  return new DpsError(
    code,
    `could not fetch ${describeVersion(version)}: ${message}. An older version is still offered: ${describeVersion(version.older!)}`,
    { cause, hint, exitCode, ...(reason && { reason }) },
  )
}

function getHint(version: NameVersion, output: string | undefined): string {
  const ticket = olderTarget(version)
  const words = output === undefined ? [ticket] : [ticket, '-o', output]
  return `to download that version, run: dps-node get ${words.map(shellWord).join(' ')}`
}

function olderTarget(version: NameVersion): string {
  return [olderTicket(version), ...version.target.names].join('/')
}

function separateName({ older, target }: NameVersion): string {
  return `v${older!.order.version}-${nameOfTarget(target)}`
}

/** Returns a plain ticket for the older version, with the peers that serve it as its holders. */
function olderTicket({ older, target }: NameVersion): string {
  const { order, peers } = older!
  const isPublisher = ({ peerId }: { peerId: string }) => peerId === order.publisher
  return formatTicket({
    cid: formatCid(order.cid),
    name: target.ticketName ?? '',
    publisher: peers.find(isPublisher) ?? target.publisher!,
    holders: peers.filter((peer) => !isPublisher(peer)),
  })
}
