/** The planner for copies on independent peers, and the signed orders that it acts on. */
import { describe, expect, test } from 'vitest'
import { cidOf, sha256 } from '../../src/content/index.js'
import { newIdentity } from '../../src/network/index.js'
import { decodeOrder, signOrder } from '../../src/publishing/copies/codec.js'
import { type CopyFacts, type PeerFinding, planCopies } from '../../src/publishing/copies/plan.js'
import { Order, SignedOrder } from '../../src/wire/exchange/copies.js'

const GRACE_MS = 1_000
const DAY_MS = 86_400_000

function peer(peerId: string, state: PeerFinding['state'], rest: Partial<PeerFinding> = {}) {
  const usual = { freeBytes: 1e12, reliability: 1, latencyMs: 10 }
  return { peerId, state, ...usual, ...rest }
}

const FREE = peer('z', 'accepts')
const BASE = { self: 'pub', publisher: 'pub', copies: 2, sizeBytes: 1e6, graceMs: GRACE_MS }

// biome-ignore format: a table
test.each<[string, Partial<CopyFacts> & Pick<CopyFacts, 'peers'>, string[]]>([
  ['enough copies', { peers: [peer('a', 'holds'), peer('b', 'holds'), FREE] }, []],
  ['too many copies', { copies: 1, peers: [peer('a', 'holds'), peer('b', 'holds'), FREE] }, []],
  ['a lost copy', { peers: [peer('a', 'holds'), peer('b', 'unusable'), FREE] }, ['z']],
  ['within the grace period', { shortForMs: GRACE_MS - 1, peers: [FREE] }, []],
  ['a first copy', { shortForMs: 0, firstCopies: 1, peers: [peer('a', 'holds'), FREE] }, ['z']],
  ['a first copy on its way', { shortForMs: 0, firstCopies: 1, peers: [peer('a', 'fetching'), FREE] }, []],
  ['a holder leaves a first copy to the publisher', { self: 'a', shortForMs: 0, firstCopies: 1, peers: [peer('pub', 'holds'), FREE] }, []],
  ['a first copy without the publisher', { self: 'a', shortForMs: 0, firstCopies: 1, peers: [FREE] }, ['z']],
  ['a copy on its way', { peers: [peer('a', 'holds'), peer('b', 'fetching'), FREE] }, []],
  ['a copy that never arrives', { shortForMs: 2 * DAY_MS, copies: 1, peers: [peer('b', 'fetching'), FREE] }, ['z']],
  ['a holder counts itself', { self: 'a', peers: [peer('b', 'holds'), FREE] }, []],
  ['the publisher is no holder', { self: 'a', shortForMs: 2 * GRACE_MS, peers: [peer('pub', 'holds'), FREE] }, ['z']],
  ['a holder waits for the publisher', { self: 'a', peers: [peer('pub', 'holds'), FREE] }, []],
  ['the first holder acts alone', { self: 'a', copies: 3, peers: [peer('b', 'holds'), FREE] }, ['z']],
  ['the second holder waits', { self: 'b', copies: 3, peers: [peer('a', 'holds'), FREE] }, []],
  ['the second holder takes over', { self: 'b', copies: 3, shortForMs: 2 * GRACE_MS, peers: [peer('a', 'holds'), FREE] }, ['z']],
  ['too little space', { peers: [peer('a', 'accepts', { freeBytes: 999_999 })] }, []],
  ['the holder of the previous version', { copies: 1, peers: [FREE, peer('far', 'accepts', { latencyMs: 200, hadPrevious: true })] }, ['far', 'z']],
  ['the order of preference', { peers: [
    peer('flaky', 'accepts', { latencyMs: 1, reliability: 0.5 }),
    peer('full', 'accepts', { latencyMs: 1, freeBytes: 2e6 }),
    peer('far', 'accepts', { latencyMs: 200 }),
    peer('near', 'accepts', { reliability: 0.97 }),
  ] }, ['near', 'far', 'full', 'flaky']],
  ['a peer that never delivers', { peers: [peer('a', 'accepts', { latencyMs: 1, failures: 1 }), FREE] }, ['z', 'a']],
  ['a bounded number of attempts', { copies: 1, peers: [...'abcdefg'].map((id) => peer(id, 'accepts')) }, [...'abcd']],
])('copy plan: %s', (_, facts, targets) => {
  expect(planCopies({ ...BASE, shortForMs: GRACE_MS, ...facts }).targets).toEqual(targets)
})

describe('orders', async () => {
  const [publisher, holder] = [await newIdentity(), await newIdentity()]
  const terms = {
    cid: cidOf('manifest', sha256(Buffer.from('x'))),
    publisher: publisher.peerId,
    sequence: 1_800_000_000_000,
    copies: 3,
    sizeBytes: 5e12,
    expiresAtMs: 1_900_000_000_000,
    isTtl: false,
    isEnded: true,
    decisionsMs: [1_700_000_000_000, 1_700_000_000_500],
    label: 'blog',
    publishedAtMs: 1_700_000_000_000,
    version: 2,
  }
  const signed = await signOrder(terms, (bytes) => publisher.privateKey.sign(bytes))

  test('an order round-trips', () => {
    const { cid, bytes: _, namedPeers, otherPeers, ...rest } = decodeOrder(signed.bytes)
    expect([...namedPeers!, ...otherPeers!]).toEqual([])
    expect({ ...rest, cid: `${cid}` }).toEqual({ ...terms, cid: `${terms.cid}` })
  })

  test.each([{ copies: 4 }, { expiresAtMs: 2e12 }])(
    'a holder cannot change it to %o',
    async (change) => {
      const { order, signature } = SignedOrder.decode(signed.bytes)
      const changed = Order.encode({ ...Order.decode(order), ...change })
      const forged = await signOrder({ ...terms, ...change }, (bytes) =>
        holder.privateKey.sign(bytes),
      )
      for (const bytes of [
        SignedOrder.encode({ order: new Uint8Array(changed), signature }),
        forged.bytes,
      ])
        expect(() => decodeOrder(bytes)).toThrow('its publisher has not signed it')
    },
  )
})
