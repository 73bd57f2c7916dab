// @module-tag full
/** Several machines fetch one file over a LAN whose publisher is slow. */
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { parseTicket } from '../../src/cli/api/ticket-codec.js'
import { canMakeLan, Lan } from '../support/lan.js'
import { eventually, tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary, spawnTemporary } from '../support/temporary-peers.js'

const SIZE_BYTES = 12_000_000

function lesson() {
  const lan = new Lan()
  const [path, bytes] = [join(tempDir(), 'lesson.mp4'), randomBytes(SIZE_BYTES)]
  writeFileSync(path, bytes)
  const teacher = lan.machine()
  teacher.limit('8mbit')
  const isSavedIn = (cwd: string) => readFileSync(join(cwd, 'lesson.mp4')).equals(bytes)
  return { lan, teacher, path, isSavedIn }
}

describe.skipIf(!canMakeLan())('classroom', () => {
  test('the publisher sends at most two copies to four nodes', async () => {
    const { lan, teacher, path, isSavedIn } = lesson()
    const publisher = await teacher.spawnNode()
    const pupils = await Promise.all([1, 2, 3, 4].map(() => lan.machine().spawnNode()))
    for (const pupil of pupils) await pupil.connectedTo(publisher)
    const cid = (await publisher.ok(['publish', '-Q', path])).stdout.trim()
    const fetch = async (pupil: (typeof pupils)[number]) => {
      const cwd = tempDir()
      await pupil.ok(['get', cid, '-o', 'lesson.mp4'], { cwd })
      return isSavedIn(cwd)
    }
    expect(await Promise.all(pupils.map(fetch))).not.toContain(false)
    expect(teacher.sentBytes()).toBeLessThan(2 * SIZE_BYTES)
  })

  test('the same holds for temporary peers, even if one joins late and knows only the CID', async () => {
    const { lan, teacher, path, isSavedIn } = lesson()
    const { ticket } = await publishTemporarily([path], { prefix: teacher.prefix })
    const fetch = async (target: string) => {
      const [cwd, { prefix }] = [tempDir(), lan.machine()]
      const result = await runTemporary(['get', target, '-o', 'lesson.mp4'], { cwd, prefix })
      expect(result.code, result.stderr).toBe(0)
      return isSavedIn(cwd)
    }
    const first = [ticket, ticket, ticket].map(fetch)
    await eventually('a part is sent', () => teacher.sentBytes() > SIZE_BYTES / 8)
    expect(await Promise.all([...first, fetch(parseTicket(ticket).cid)])).not.toContain(false)
    expect(teacher.sentBytes()).toBeLessThan(2 * SIZE_BYTES)
  })

  test('a node and a temporary peer survive a link outage longer than their timeout', async () => {
    const { lan, teacher, path, isSavedIn } = lesson()
    const { ticket } = await publishTemporarily([path], { prefix: teacher.prefix })
    const [first, second] = [tempDir(), tempDir()]
    const node = await lan.machine().spawnNode()
    // Neither may finish before the cable is pulled, however long the other takes to start.
    teacher.limit('500kbit')
    const byNode = node.ok(['get', ticket], { cwd: first, timeoutMs: 300_000 })
    await eventually('a part is sent', () => teacher.sentBytes() > SIZE_BYTES / 40)
    const pupil = lan.machine()
    const temporary = spawnTemporary(['get', ticket], { cwd: second, prefix: pupil.prefix })
    await eventually('a part has arrived', () => pupil.receivedBytes() > SIZE_BYTES / 40)
    teacher.unplug()
    await eventually('it says so', () => temporary.stderr.includes('waiting up to 5 minutes'))
    await sleep(30_000)
    teacher.limit('40mbit')
    teacher.plugIn()
    expect((await byNode).stderr).toContain('waiting up to 5 minutes')
    expect(await temporary.exited).toBe(0)
    expect([isSavedIn(first), isSavedIn(second)]).toEqual([true, true])
  })
})
