/** Restores from a sealed state while others write. */
import { expect, test } from 'vitest'
import { restorePath } from '../../src/metadata/history/restore.js'
import { type Command, statEntry } from '../../src/metadata/index.js'
import { NamespaceState, place } from './namespace-support.js'

function link(state: NamespaceState, path: string, target: string): void {
  const attributes = { mode: 0o777, uid: 0, gid: 0, mtimeNs: 0n }
  const content = { kind: 'symlink' as const, target }
  const items = [{ place: place(path), content, attributes, parents: true }]
  state.run({ type: 'put', items, closes: false })
}

test('with an expected version, an entry that changes during the restore is kept', async () => {
  const [past, now] = [new NamespaceState(), new NamespaceState()]
  for (const path of ['/d/a', '/d/b']) {
    link(past, path, 'old')
    link(now, path, 'seen')
  }
  const execute = async (command: Command) => {
    link(now, '/d/b', 'unseen')
    return now.run(command)
  }
  const source = {
    metadata: { execute } as never,
    peerId: 'me',
    past,
    now,
    moment: { index: 0, timeMs: 0 },
  }
  const at = place('/d')
  const { version } = statEntry(now, at)
  const restored = await restorePath(source, { from: at, to: at, version })
  expect(restored).toMatchObject({ links: 1, failed: 1 })
  const targets = ['/d/a', '/d/b'].map((path) => statEntry(now, place(path)).target)
  expect(targets).toEqual(['old', 'unseen'])
})
