import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { cidOf, sha256 } from '../../src/content/index.js'
import { silentLog } from '../../src/observability/index.js'
import { IpfsContents, ipfsAnnouncer } from '../../src/publishing/index.js'
import { ManualTime } from '../support/manual-time.js'
import { cleanUp, eventually } from '../support/temp.js'

const HOUR_MS = 3_600_000

/** Contents of a single chunk, which have the same CID in IPFS. */
async function setUp() {
  const time = new ManualTime()
  const names = new Map<string, string>()
  const nameOf = (digest: Uint8Array) => names.get(Buffer.from(digest).toString('hex'))!
  const state = {
    pinned: new Set<string>(),
    refused: new Set<string>(),
    announced: [] as string[],
    openClients: 0,
  }
  const roots = new Map<string, Uint8Array>()
  const contents = new IpfsContents(
    {
      store: { get: async (digest) => ({ bytes: Buffer.from(nameOf(digest)) }) as never },
      references: {
        isPublicRoot: async (cid: CID) => state.pinned.has(nameOf(cid.multihash.digest)),
        arePublic: async (digests) => digests.map((digest) => state.pinned.has(nameOf(digest))),
      },
      table: { get: async () => undefined, put: async () => {} },
      roots: {
        put: async (key, value) => void roots.set(key, value),
        del: async (key) => void roots.delete(key),
        iterator: async function* () {
          yield* [...roots]
        },
      },
    },
    { gateway: false, bitswap: true },
  )
  const connect = async () => {
    state.openClients++
    const announce = async (multihash: Uint8Array) => {
      const name = nameOf(multihash.subarray(2))
      if (state.refused.has(name)) throw new Error('refused')
      return state.announced.push(name)
    }
    return { announce, close: async () => void state.openClients-- }
  }
  const announcer = ipfsAnnouncer({ ...time, contents, connect, log: silentLog })
  cleanUp(() => announcer.stop())
  const publish = (name: string) => {
    const digest = sha256(Buffer.from(name))
    names.set(Buffer.from(digest).toString('hex'), name)
    state.pinned.add(name)
    return contents.publish(cidOf('chunk', digest))
  }
  /** Returns what was announced since the last call. */
  const announced = async () => {
    await eventually('the announcer waits for its timer', () => time.pending > 0)
    expect(state.openClients).toBe(0)
    return state.announced.splice(0)
  }
  return { time, state, announcer, publish, announced }
}

test('roots are announced at startup, when published, and every 22 hours while public', async () => {
  const { time, state, announcer, publish, announced } = await setUp()
  await publish('earlier')
  await announcer.start()
  expect(await announced()).toEqual(['earlier'])
  time.goTo(HOUR_MS)
  await publish('later')
  expect(await announced()).toEqual(['later'])
  time.goTo(22 * HOUR_MS)
  expect(await announced()).toEqual(['earlier'])
  state.pinned.delete('later')
  time.goTo(23 * HOUR_MS)
  expect(await announced()).toEqual([])
})

test('a root that no peer has accepted is announced again, without delaying others', async () => {
  const { time, state, announcer, publish, announced } = await setUp()
  state.refused.add('first')
  await publish('first')
  await publish('second')
  await announcer.start()
  expect(await announced()).toEqual(['second'])
  state.refused.clear()
  time.goTo(10_000)
  expect(await announced()).toEqual(['first'])
})
