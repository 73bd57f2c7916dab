/** Explains why this node has a pin, for `pin ls`. */
import { splitLabel } from '../../base/index.js'
import type { PinState, PinStatus } from '../../read/index.js'
import { claimsOf, ENDED_AT, OWNER, type Pin } from '../../store/index.js'
import type { OrderBook, OrderRecord } from './order-book.js'

/** A pin that is wanted for several reasons is shown with the first of them. */
const PRECEDENCE: PinState[] = ['published', 'following', 'copy', 'pinned', 'outdated', 'abandoned']

/**
 * Returns the state of a pin, which may be an ended one.
 *
 * @param facts.secondHandOf counts the copies of an order that friends have checked for this node
 */
export function statusOf(
  pin: Pin,
  book: Pick<OrderBook, 'list' | 'name' | 'isSuperseded'>,
  {
    self,
    nowMs,
    secondHandOf,
  }: { self: string; nowMs: number; secondHandOf(record: OrderRecord): number },
): PinStatus {
  const records = book.list(pin.cid)
  const isEnded = pin.expiresAt === ENDED_AT
  const claims = claimsOf(pin).filter(
    // The longest claim lasts as long as the pin, whatever the clock says.
    ({ expiresAt = Infinity }) => expiresAt === pin.expiresAt || expiresAt > nowMs,
  )
  const statuses = claims.map(({ by }): PinStatus => {
    // The claim of a name is its publisher and label. See `idOfName`.
    const [publisher = OWNER, ...words] = (by === OWNER ? self : by).split(' ')
    const label = words.join(' ')
    const isIts = ({ order }: OrderRecord) =>
      order.publisher === publisher && (order.label ?? '') === label
    const record = records.find(isIts)
    const name = label ? book.name({ publisher, label }) : undefined
    const isOutdated = name !== undefined && !name.order.cid.equals(pin.cid)
    const { copies = 0, expiresAtMs = 0, isTtl = false } = record?.order ?? {}
    // Its publisher renews an expired order as soon as it can.
    const isWanted = copies > 0 && (expiresAtMs > nowMs || (publisher === self && !isTtl))
    let state: PinState
    if (isEnded) state = isOutdated && !name.order.isEnded ? 'superseded' : 'withdrawn'
    else if (isOutdated) state = 'outdated'
    else if (publisher === self) state = isWanted || label ? 'published' : 'pinned'
    else if (name?.follow !== undefined) state = 'following'
    else state = isWanted ? 'copy' : 'abandoned'
    const hasCopies = isWanted && !isEnded && !isOutdated
    const secondHandCopies = hasCopies ? secondHandOf(record!) : 0
    return {
      state,
      label: splitLabel(label).label,
      publisher: state === 'pinned' ? '' : publisher,
      copiesWanted: hasCopies ? copies : 0,
      copies: hasCopies ? provenCopies(record!, self) + secondHandCopies : 0,
      ...(secondHandCopies > 0 && { secondHandCopies }),
    }
  })
  const rank = ({ state }: PinStatus) => PRECEDENCE.indexOf(state)
  return statuses.reduce((first, status) => (rank(status) < rank(first) ? status : first))
}

function provenCopies({ order, holders, provenCopies }: OrderRecord, self: string): number {
  if (provenCopies !== undefined) return provenCopies
  const others = [...holders].filter(([peerId, atMs]) => atMs > 0 && peerId !== order.publisher)
  return others.length + Number(order.publisher !== self)
}
