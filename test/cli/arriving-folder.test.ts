import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { FolderArrival } from '../../src/cli/local/arriving-folder.js'
import type { Folder, FolderEntry } from '../../src/cli/local/write-folder.js'

const entry = (name: string, kind: string, sizeBytes: number): FolderEntry => ({
  name,
  kind,
  sizeBytes,
  cid: name,
  target: '',
})
const TREE: Record<string, FolderEntry[]> = {
  root: [entry('a', 'file', 10), entry('sub', 'directory', 30), entry('z', 'file', 5)],
  sub: [entry('b', 'file', 10), entry('c', 'file', 20)],
}

/** @param failures how often the listing of the root breaks off after its first entry */
function folderOf(source: string, failures = 0): Folder {
  return {
    source,
    async *entries() {
      for (const each of TREE[source]!) {
        yield each
        if (failures-- > 0) throw new Error('no peer answers')
      }
    },
    folder: ({ cid }) => folderOf(cid),
  }
}

function walk(root: Folder) {
  const names: string[] = []
  const visit = async (folder: Folder) => {
    for await (const each of folder.entries()) {
      if (each.kind === 'directory') await visit(folder.folder(each))
      else names.push(each.name)
    }
  }
  return { names, done: visit(root).then(() => names.push('end')) }
}

test('arriving folder: a file is listed when it is stored, and the listing ends with the fetch', async () => {
  const arrival = new FolderArrival()
  const { names, done } = walk(arrival.of(folderOf('root')))
  for (const [storedBytes, listed] of [
    [0, ''],
    [10, 'a'],
    [20, 'a b'],
    [45, 'a b c z'],
  ] as const) {
    arrival.advance(storedBytes)
    await setImmediate()
    expect(names.join(' ')).toBe(listed)
  }
  arrival.end()
  await done
  expect(names.at(-1)).toBe('end')
})

test('arriving folder: a fetch that fails after the last file still fails the listing', async () => {
  const arrival = new FolderArrival()
  arrival.advance(45)
  const { done } = walk(arrival.of(folderOf('root')))
  await setImmediate()
  arrival.end({ error: new Error('refused') })
  await expect(done).rejects.toThrow('refused')
})

test('arriving folder: a listing is retried even if its failure is noticed after the fetch', async () => {
  const arrival = new FolderArrival()
  const { names, done } = walk(arrival.of(folderOf('root', 1)))
  arrival.end()
  await done
  expect(names).toEqual(['a', 'b', 'c', 'z', 'end'])
})

test('arriving folder: a listing that fails during an outage continues after the fetch', async () => {
  const arrival = new FolderArrival()
  arrival.advance(10)
  const { names, done } = walk(arrival.of(folderOf('root', 1)))
  await setImmediate()
  arrival.end()
  await done
  expect(names).toEqual(['a', 'b', 'c', 'z', 'end'])
})
