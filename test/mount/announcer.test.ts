/** The limits of the queue of changes that are announced to inotify watchers. */
import { expect, test } from 'vitest'
import { ChangeAnnouncer } from '../../src/mount/inotify/announcer.js'
import { cleanUp, eventually } from '../support/temp.js'

test('a flood of removals is bounded, and an upload elsewhere is still announced', async () => {
  const root = { node: 1, ino: 1, facts: { kind: 'directory' } }
  const folders = ['old', 'new'].map((name, i) => ({ ...root, node: i + 2, name, parent: root }))
  const stopped = new AbortController()
  cleanUp(() => stopped.abort())
  const tree = {
    link: { signal: stopped.signal },
    namesBelow: (path: string) => path.split('/'),
    load: async () => ({ facts: { kind: 'file' } }),
    inodes: {
      find: ([name]: string[]) => folders.find((folder) => folder.name === name),
      get: (node: number) => folders[node - 2],
      child() {},
      forget() {},
    },
  }
  const [names, failures] = [new Set<string>(), [] as string[]]
  const announcer = new ChangeAnnouncer(
    tree as never,
    {
      async run(_, { places }) {
        names.add(places[0]!.name)
        return ''
      },
    },
    (error) => failures.push(String(error)),
  )
  for (let i = 0; i <= 200_000; i++) {
    announcer.changed({ kind: 'removed', path: `old/${i}`, version: 1 } as never)
  }
  expect(failures).toEqual([expect.stringContaining('too many entries were removed')])
  announcer.changed({ kind: 'added', path: 'new/upload', version: 2 } as never)
  await eventually('the upload', () => names.has('upload'))
})
