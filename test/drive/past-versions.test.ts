/** Undo, versions and trash, with real contents. */
import { describe, expect, test } from 'vitest'
import type { PastEntry, UndoneEntry } from '../../src/drive/index.js'
import { isPublic } from '../../src/metadata/index.js'
import { collect } from '../support/files.js'
import { collected, NamespaceWorld, type Process } from '../support/namespace.js'

async function put(
  { namespace }: Process,
  at: string,
  text: string,
  options: { policy?: string } = {},
): Promise<void> {
  const bytes = async function* () {
    yield new TextEncoder().encode(text)
  }
  await collect(namespace.putStream(bytes(), at, options))
}

async function textAt({ namespace }: Process, at: string): Promise<string> {
  const content = await namespace.open(at)
  const bytes = Buffer.concat(await collect(content.stream()))
  content.close()
  return bytes.toString()
}

async function undo({ namespace }: Process, options = {}): Promise<UndoneEntry[]> {
  return (await collect(namespace.past.undo(options))).flat()
}

async function trash({ namespace }: Process, options = {}): Promise<PastEntry[]> {
  return (await collect(namespace.past.trash(options))).flat()
}

describe('past versions', () => {
  test('a removed file is not collected until the trash is emptied', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await put(node, '/a', 'one')
    await node.namespace.remove('/a')
    expect(await collected(node)).toBe(0)
    expect(await node.namespace.past.space()).toMatchObject({ removed: 1, sizeBytes: 3 })
    expect(await node.namespace.past.empty()).toBe(1)
    expect(await collected(node)).toBeGreaterThan(0)
    expect(await node.namespace.past.space()).toMatchObject({ removed: 0, sizeBytes: 0 })
  })

  test('space excludes content that a file still needs, and counts duplicates once', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const path of ['/a', '/b', '/c', '/d'])
      await put(node, path, path < '/c' ? 'same' : 'four')
    for (const path of ['/a', '/b', '/c']) await node.namespace.remove(path)
    expect(await node.namespace.past.space()).toMatchObject({ removed: 3, sizeBytes: 4 })
  })

  test('the trash lists removed entries, and with `all` also replaced ones', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/a', 'one')
    await put(node, '/a', 'two')
    await put(node, '/dir-b', 'three')
    await node.namespace.remove('/dir-b')
    expect(await trash(node)).toMatchObject([{ path: '/dir-b', endedBy: 'me', putBy: 'me' }])
    expect(await trash(node, { all: true })).toMatchObject([
      { path: '/dir-b', isReplaced: false },
      { path: '/a', isReplaced: true, sizeBytes: 3 },
    ])
    expect(await node.namespace.past.empty()).toBe(1)
    expect(await node.namespace.past.empty({ all: true })).toBe(1)
  })

  test('public files stay private after a restore, even if the leader has not seen their removal', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await node.namespace.mkdir('/dir')
    const cids = []
    for (const path of ['/a', '/dir/b']) {
      await put(node, path, path, { policy: 'public' })
      cids.push((await node.namespace.stat(path)).cid!)
    }
    await node.namespace.remove('/a')
    await node.namespace.remove('/dir', { recursive: true })
    for (const path of ['/a', '/dir']) await node.namespace.past.restore(path)
    const state = await world.metadata.read()
    expect(cids.map((cid) => isPublic(state, cid))).toEqual([false, false])
  })

  test('a version can be restored to its own path or to another one', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const text of ['one', 'two', 'three']) await put(node, '/a', text)
    const [, oldest] = await node.namespace.past.versions('/a')
    await node.namespace.past.restore('/a', { number: oldest!.number, to: '/old/a' })
    expect([await textAt(node, '/a'), await textAt(node, '/old/a')]).toEqual(['three', 'one'])
    await node.namespace.past.restore('/a')
    expect(await textAt(node, '/a')).toBe('two')
    const again = node.namespace.past.restore('/a', { number: oldest!.number })
    await expect(again).rejects.toMatchObject({ code: 'NOT_FOUND' })
    // The number of a version is valid only together with its own path.
    const foreign = node.namespace.past.restore('/old/a', { number: 3 })
    await expect(foreign).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('a file in a removed folder is found by its folder, and by its path if it was removed first', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.mkdir('/a')
    await put(node, '/a/f', 'one')
    await put(node, '/a/g', 'two')
    await node.namespace.remove('/a/f')
    await node.namespace.remove('/a', { recursive: true })
    const inside = node.namespace.past.restore('/a/g')
    await expect(inside).rejects.toMatchObject({ hint: expect.stringContaining('restore /a') })
    await node.namespace.past.restore('/a')
    await node.namespace.past.restore('/a/f')
    expect([await textAt(node, '/a/f'), await textAt(node, '/a/g')]).toEqual(['one', 'two'])
  })
})

describe('undo', () => {
  test('undoes changes one at a time', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const text of ['one', 'two', 'three']) await put(node, '/a', text)
    await node.namespace.remove('/a')
    for (const text of ['three', 'two', 'one']) {
      expect(await undo(node)).toMatchObject([{ path: '/a' }])
      expect(await textAt(node, '/a')).toBe(text)
    }
    expect(await undo(node)).toMatchObject([{ path: '/a', change: 'added' }])
    await expect(textAt(node, '/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await expect(undo(node)).rejects.toMatchObject({ code: 'NOT_FOUND' })
    // The undo can be undone.
    await node.namespace.past.restore('/a')
    expect(await textAt(node, '/a')).toBe('one')
  })

  test('removes new folders in one step, but not what others have put in them', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await node.namespace.mkdir('/a/b', { parents: true })
    expect(await undo(node)).toMatchObject([{ path: '/a', change: 'added' }])
    expect(await trash(node)).toMatchObject([{ path: '/a', kind: 'directory' }])
    await node.namespace.mkdir('/from/b/c', { parents: true })
    await node.namespace.copy('/from', '/copy')
    expect(await undo(node)).toMatchObject([{ path: '/copy' }])
    await node.namespace.mkdir('/a/b', { parents: true })
    const names = ['a', 'b', 'c']
    const content = { kind: 'directory' as const }
    const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
    const items = [{ place: { directoryId: 0, names }, content, attributes }]
    await world.metadata.execute({ type: 'put', items, closes: false, by: 'another' })
    expect(await undo(node)).toMatchObject([
      { path: '/a/b', error: { code: 'FAILED_PRECONDITION' } },
      { path: '/a', error: { code: 'FAILED_PRECONDITION' } },
    ])
    expect(await node.namespace.stat('/a/b/c')).toMatchObject({ kind: 'directory' })
  })

  test('moves entries back, unless the original path is taken', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/a', 'one')
    await put(node, '/b', 'two')
    await node.namespace.mkdir('/dir')
    await node.namespace.move('/a', '/b')
    await node.namespace.move('/b', '/dir')
    expect(await undo(node)).toMatchObject([{ path: '/b', change: 'moved', movedTo: '/dir/b' }])
    expect(await undo(node)).toMatchObject([
      { path: '/a', change: 'moved', movedTo: '/b' },
      { path: '/b', change: 'replaced' },
    ])
    expect([await textAt(node, '/a'), await textAt(node, '/b')]).toEqual(['one', 'two'])

    await node.namespace.move('/a', '/c')
    const { change } = await node.namespace.remove('/b')
    await put(node, '/a', 'new')
    expect(await undo(node, { change })).toMatchObject([{ path: '/b' }])
    await node.namespace.move('/a', '/new')
    await node.namespace.move('/b', '/a')
    await undo(node, { path: '/new' })
    expect(await undo(node, { path: '/c' })).toMatchObject([{ error: { code: 'ALREADY_EXISTS' } }])
    expect(await textAt(node, '/c')).toBe('one')
  })

  test.each(['/new', '/old'])('finds the changes in a renamed folder below %s', async (folder) => {
    const node = await (await NamespaceWorld.create()).start()
    const { namespace } = node
    await namespace.mkdir('/old')
    for (const text of ['one', 'two']) await put(node, '/old/replaced', text)
    await put(node, '/old/removed', 'three')
    await namespace.remove('/old/removed')
    await namespace.move('/old', '/new')
    for (const [change, text] of Object.entries({ removed: 'three', replaced: 'one' })) {
      const path = `/new/${change}`
      expect(await undo(node, { path: `${folder}/${change}` })).toMatchObject([{ path, change }])
      expect(await textAt(node, path)).toBe(text)
    }
  })

  test.each(['/new', '/old'])('rewinds a renamed folder and its contents as %s', async (path) => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    const { namespace } = node
    await namespace.mkdir('/old')
    await put(node, '/old/removed', 'one')
    const sinceMs = world.metadata.state.timeMs + 1
    world.metadata.state.timeMs += 2
    await namespace.remove('/old/removed')
    await put(node, '/old/added', 'two')
    await namespace.move('/old', '/new')
    await undo(node, { sinceMs, path })
    expect(await textAt(node, '/old/removed')).toBe('one')
    await expect(textAt(node, '/old/added')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('restores nothing from a folder that the caller may not modify', async () => {
    const node = await (await NamespaceWorld.create()).start()
    const { namespace } = node
    for (const path of ['/mine', '/mine/dir', '/secret']) await namespace.mkdir(path)
    await put(node, '/mine/dir/old', 'one')
    await new Promise((resolve) => setTimeout(resolve, 5))
    await namespace.remove('/mine/dir/old')
    const [{ endedAtMs: sinceMs }] = (await trash(node)) as [PastEntry]
    const { version: change } = await namespace.move('/mine/dir', '/secret/dir')
    await put(node, '/secret/dir/a', 'secret')
    const limited = { path: '/mine', mayChange: (path: string) => path.startsWith('/mine') }
    await expect(undo(node, { change, ...limited })).rejects.toMatchObject({ code: 'NOT_FOUND' })
    expect(await undo(node, { sinceMs, ...limited })).toEqual([])
    expect(await undo(node, { change, path: '/mine' })).toMatchObject([{ change: 'moved' }])
    expect(await textAt(node, '/mine/dir/a')).toBe('secret')
  })

  test('undoes one change by its number, even if others followed', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const path of ['/a', '/b']) await put(node, path, path)
    const { change } = await node.namespace.remove('/a')
    await node.namespace.remove('/b')
    expect(await undo(node, { change })).toMatchObject([{ path: '/a' }])
    await expect(undo(node, { change })).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await expect(textAt(node, '/b')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('undoes a folder copy, including its subfolders, by its number', async () => {
    const node = await (await NamespaceWorld.create()).start()
    const { namespace } = node
    for (const path of ['/a/b/c/d', '/a/e/f']) await namespace.mkdir(path, { parents: true })
    const { version: change } = await namespace.copy('/a', '/copy')
    await namespace.mkdir('/later')
    expect(await undo(node, { change })).toMatchObject([{ path: '/copy' }])
    await expect(namespace.stat('/copy')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    expect(await namespace.stat('/later')).toMatchObject({ kind: 'directory' })
  })

  test('does not touch entries that have been modified since', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await put(node, '/a', 'one')
    await node.namespace.remove('/a')
    const items = [{ place: { directoryId: 0, names: ['a'] }, content: { kind: 'directory' } }]
    const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
    await world.metadata.execute({
      type: 'put',
      items: [{ ...items[0]!, attributes }] as never,
      closes: false,
      by: 'another',
    })
    expect(await undo(node)).toMatchObject([{ path: '/a', error: { code: 'ABORTED' } }])
  })

  test('restores everything to a point in time', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.mkdir('/docs')
    for (const name of ['a', 'b', 'c', 'd']) await put(node, `/docs/${name}`, name)
    await put(node, '/other', 'other')
    await put(node, '/docs/d', 'changed before')
    const [{ endedAtMs }] = (await trash(node, { all: true })) as [PastEntry]
    const sinceMs = endedAtMs + 1
    await new Promise((resolve) => setTimeout(resolve, 5))
    for (const name of ['a', 'b']) await put(node, `/docs/${name}`, 'encrypted')
    await put(node, '/docs/a', 'encrypted twice')
    await put(node, '/docs/ransom', 'pay')
    await put(node, '/docs/ransom', 'pay more')
    await put(node, '/other', 'encrypted')
    await node.namespace.remove('/docs/c')
    await node.namespace.mkdir('/docs/tmp')
    await put(node, '/docs/tmp/f', 'short-lived')
    await node.namespace.remove('/docs/tmp', { recursive: true })
    await node.namespace.remove('/docs', { recursive: true })
    const restored = await undo(node, { sinceMs, path: '/docs' })
    expect(restored.map(({ path }) => path).sort()).toEqual([
      ...['/docs', '/docs/a', '/docs/b', '/docs/c', '/docs/ransom'],
    ])
    const texts = ['a', 'b', 'c', 'd'].map((name) => textAt(node, `/docs/${name}`))
    expect(await Promise.all(texts)).toEqual(['a', 'b', 'c', 'changed before'])
    await expect(textAt(node, '/docs/ransom')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    expect(await textAt(node, '/other')).toBe('encrypted')
    expect(await undo(node, { sinceMs, path: '/docs' })).toEqual([])
  })
})
