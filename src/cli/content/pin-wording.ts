/** The output of `pin ls` and `pin rm`. */

import type { NamePin, PinListResponse, PinRemoveResponse } from '../../api-protocol/index.js'
import { plural } from '../../base/index.js'
import { humanBytes, shown } from '../output/format.js'

const NOT_SERVED = 'not served, and deleted when space is needed'
const INCOMPLETE = 'incomplete: some of its data is missing or damaged'

/** Checks whether a listed copy is only kept until its space is needed. */
export function isEndedPin({ state }: PinListResponse): boolean {
  return state === 'withdrawn' || state === 'superseded'
}

/** Returns the CID, name and state of a pin. The state of a plain pin is left out. */
export function pinLabel(pin: PinListResponse): string {
  const { cid, name, label, policy } = pin
  const own = pin.named ? nameText(pin, pin.named) : stateText(pin)
  const parts = [
    policy === '' ? own : `on the cluster: ${policy}`,
    pin.isIncomplete ? INCOMPLETE : '',
  ]
  const state = parts.filter((part) => part !== '').join(', ')
  const as = label === '' ? '' : ` as ${shown(label)}`
  return `${cid}${name === '' ? '' : ` ${shown(name)}`}${as}${state === '' ? '' : `  (${state})`}`
}

function stateText({
  state,
  copies,
  copiesWanted,
  secondHandCopies,
  isIncomplete,
}: PinListResponse): string {
  const count = copiesWanted === 0 ? '' : `, ${copies} of ${plural(copiesWanted, 'copy', 'copies')}`
  switch (state) {
    case 'published':
      return `published${count}${secondHandCopies ? `, ${secondHandCopies} known second hand` : ''}`
    case 'restoring':
      return 'published, but not fetched back from its holders yet'
    case 'copy':
      return isIncomplete ? '' : 'served'
    case 'following':
      return 'following'
    case 'outdated':
      return 'outdated: a newer version exists'
    case 'abandoned':
      return 'abandoned: still served, but its order has ended'
    case 'withdrawn':
    case 'superseded':
      return `${state}: ${NOT_SERVED}`
    default:
      return ''
  }
}

function nameText(pin: PinListResponse, named: NamePin): string {
  const { newest, state, version, problem, sizeBytesMax } = named
  const progress = {
    updating: `fetching version ${newest!.version}`,
    failed: `can't take version ${newest!.version}: ${shown(problem)}`,
    ended: newest!.endsAtMs > 0 ? 'ended: its --ttl has expired' : 'ended by its publisher',
    current: '',
    '': '',
  }
  const parts = [
    version > 0 || pin.state === 'following' ? stateText(pin) : '',
    version > 0 ? `version ${version}` : '',
    sizeBytesMax > 0 ? `limit ${humanBytes(sizeBytesMax)}` : '',
    progress[state],
    newest!.isGuessable && state !== 'ended' ? 'guessable' : '',
  ]
  return parts.filter((part) => part !== '').join(', ')
}

/** Explains how the publisher replaces a name that has no secret. */
export function guessableNote(label: string): string {
  return `note: anyone who guesses the label ${shown(label)} can read this name. To give it a secret, end it, publish it again, and send out the new ticket. To end it, run: dps-node pin rm ${shown(label)}`
}

/** Returns what `pin ls` says about a listed name that has no secret, if it is one. */
export function guessableNoteOf({ named }: PinListResponse): string | undefined {
  if (!named?.newest?.isGuessable || named.state === 'ended') return undefined
  const { label } = named.newest
  return named.isOwn
    ? guessableNote(label)
    : `note: anyone who guesses the label ${shown(label)} can read this name. Ask its publisher to end it and publish it again, which gives it a secret and a new ticket`
}

/** Returns a pin as `pin ls --json` prints it. */
export function pinJson(pin: PinListResponse) {
  const { name, kind, cid, sizeBytes, createdAt, copies, copiesWanted } = pin
  return {
    name,
    kind,
    cid,
    sizeBytes,
    createdAt,
    expiresAt: pin.expiresAt || null,
    policy: pin.policy || null,
    state: pin.state || 'pinned',
    label: pin.label || null,
    publisher: pin.publisher || null,
    copies,
    copiesWanted,
    ...(pin.secondHandCopies && { secondHandCopies: pin.secondHandCopies }),
    ...(pin.named && { named: pin.named }),
    ...(pin.isIncomplete && { isIncomplete: true }),
  }
}

/** Returns the fields of `pin rm --json` about the holders, if there were any. */
export function withdrawalJson(removed: PinRemoveResponse) {
  const { stoppedHolders: stopped, servingHolders: serving, unreachedHolders: unreached } = removed
  const hasAny = stopped.length + serving.length + unreached.length > 0
  return hasAny ? { holders: { stopped, serving, unreached } } : {}
}

/** Returns what `pin rm` says about the copies on other peers. */
export function withdrawalNotes(removed: PinRemoveResponse): string[] {
  const { length } = removed.stoppedHolders
  const stopped = `withdrawn: ${plural(length, 'holder')} no longer ${length === 1 ? 'serves' : 'serve'} it, and will delete it when space is needed`
  return [
    ...(length > 0 ? [stopped] : []),
    ...removed.servingHolders.map((peerId) =>
      removed.outdatedHolders.includes(peerId)
        ? `note: ${peerId} may still serve it, because its version of dps-node is too old to withdraw copies; ask its owner to update it`
        : `note: ${peerId} still serves it, because it also keeps it for its owner or another publication`,
    ),
    ...removed.unreachedHolders.map(
      (peerId) =>
        `note: ${peerId} could not be reached, and may serve it until it hears of the withdrawal`,
    ),
  ]
}
