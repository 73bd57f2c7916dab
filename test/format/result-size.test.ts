/**
 * Below feature level 3, the texts of rejected items count towards the size of a result, so they
 * can decide whether the command takes effect. The expected outcomes are those of feature level 1.
 */
import { expect, test } from 'vitest'
import { decodeResult, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import { apply } from '../../src/metadata/state-machine/apply.js'
import { decodeOutcome } from '../../src/metadata/state-machine/codec.js'
import type { PutItem, PutResult } from '../../src/wire/state/types.js'

const folder = (names: string[], more: Partial<PutItem> = {}, directoryId = 0) =>
  ({
    place: { directoryId, names },
    content: { kind: 'directory' },
    attributes: { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n },
    ...more,
  }) as PutItem

/** Returns a function that applies commands to an initially empty state. */
function machine() {
  const rows = new Map<string, unknown>()
  const view = { get: (key: string) => rows.get(key) } as Parameters<typeof apply>[0]
  let index = 0
  return (command: Parameters<typeof encodeCommand>[0], session = 0) => {
    const proposal = { ...encodeCommand(command), session, seq: session, lowest: session }
    const logged = { index: ++index, term: 1, voters: [], timeMs: 1.8e12, proposal }
    const { writes, result } = apply(view, logged, handlerOf)
    for (const [key, { value }] of writes) rows.set(key, value)
    return decodeOutcome(result)
  }
}

test.each([
  [480, 'done'],
  [482, 'refused'],
])('format: a put with 1,023 rejected paths of %i bytes is %s', (pathBytes, status) => {
  const run = machine()
  run({ type: 'openSession' })
  const parents = ['a'.repeat(250), 'b'.repeat(pathBytes - 278)]
  const created = run({ type: 'put', closes: false, items: [folder(parents, { parents: true })] })
  if (created.status !== 'done') expect.fail(created.status)
  const [change] = (decodeResult('put', created.result) as PutResult).items
  const { directoryId } = change as { directoryId: number }
  const names = Array.from({ length: 1023 }, (_, at) => `f${String(at).padStart(24, '0')}`)
  run({ type: 'put', closes: false, items: names.map((name) => folder([name], {}, directoryId)) })
  const conflicts = names.map((name) => folder([name], { expected: 0 }, directoryId))
  expect(
    run({ type: 'put', closes: false, items: [folder(['new']), ...conflicts] }, 1).status,
  ).toBe(status)
})
