import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import type { AbortOptions } from '../../src/base/index.js'
import { cidOf } from '../../src/content/index.js'
import { silentLog } from '../../src/observability/index.js'
import { pinAnnouncer } from '../../src/publishing/index.js'
import { eventually } from '../support/temp.js'

const cids = Array.from({ length: 600 }, (_, i) => {
  const digest = new Uint8Array(32)
  new DataView(digest.buffer).setUint32(0, i)
  return cidOf('chunk', digest)
})

test('pins: announces everything public at startup, with few writes', async () => {
  const announced: (readonly CID[])[] = []
  const announcer = pinAnnouncer({
    references: {
      async *announcedRoots() {
        yield* cids
      },
    },
    discovery: { provideLater: async (batch) => void announced.push([...batch]) },
    log: silentLog,
  })
  await announcer.start()
  await eventually('all are announced', () => announced.flat().length === cids.length)
  await announcer.stop()
  expect(announced.flat()).toEqual(cids)
  expect(announced.length).toBeLessThan(7)
})

test("pins: stopping doesn't wait for the remaining announcements", async () => {
  let read = 0
  const announcer = pinAnnouncer({
    references: {
      async *announcedRoots({ signal }: AbortOptions = {}) {
        for (;;) {
          await new Promise(setImmediate)
          signal?.throwIfAborted()
          read++
          yield cids[0]!
        }
      },
    },
    discovery: { provideLater: async () => {} },
    log: silentLog,
  })
  await announcer.start()
  await eventually('it reads', () => read > 0)
  await announcer.stop()
})
