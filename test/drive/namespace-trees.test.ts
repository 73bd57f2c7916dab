/** Folders that change, or can't be read, while they are put. */
import callbackFs from 'node:fs'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import path from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { PutEvent } from '../../src/drive/index.js'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import { collect, tempFolder } from '../support/files.js'
import { NamespaceWorld, type Process, SoloMetadata } from '../support/namespace.js'

/** Makes one file-system call fail for one path, as for a missing permission or a deleted file. */
function failing(method: 'readdir' | 'readlink' | 'open', at: string, code: string): void {
  const message = `${code}: no ${method} of '${at}'`
  const error = Object.assign(new Error(message), { code, syscall: method, path: at })
  // Files are opened with a callback.
  const module = method === 'open' ? callbackFs : fs
  const real = module[method as keyof typeof module] as (...args: unknown[]) => unknown
  const fake = (...args: unknown[]) => {
    if (args[0] !== at) return real(...args)
    if (method !== 'open') return Promise.reject(error)
    const done = args.at(-1) as (error: Error) => void
    return done(error)
  }
  Object.assign(module, { [method]: fake })
  syncBuiltinESMExports()
  onTestFinished(() => {
    Object.assign(module, { [method]: real })
    syncBuiltinESMExports()
  })
}

async function tree(): Promise<string> {
  const folder = path.join(await tempFolder(), 'tree')
  await fs.mkdir(path.join(folder, 'sub'), { recursive: true })
  await fs.writeFile(path.join(folder, 'a'), 'a')
  await fs.symlink('a', path.join(folder, 'link'))
  await fs.writeFile(path.join(folder, 'sub', 'b'), 'b')
  await fs.writeFile(path.join(folder, 'z'), 'z')
  return folder
}

function putTree({ namespace }: Process, folder: string): Promise<PutEvent[]> {
  const source = { path: folder, dev: '', ino: '' }
  return collect(namespace.putPath(source, '/', { recursive: true }))
}

async function namesIn({ namespace }: Process, at: string): Promise<string[]> {
  return (await collect(namespace.list(at))).flat().map(({ name }) => name)
}

function noticesOf(events: readonly PutEvent[]) {
  return events.flatMap((event) => (event.type === 'notice' ? [[event.code, event.path]] : []))
}

test('put -r: reports entries that vanish during the put, and stores the others', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const folder = await tree()
  const [link, sub] = [path.join(folder, 'link'), path.join(folder, 'sub')]
  failing('readlink', link, 'ENOENT')
  failing('readdir', sub, 'ENOENT')
  const events = await putTree(node, folder)
  expect(noticesOf(events).sort()).toEqual([
    ['CHANGED', link],
    ['CHANGED', sub],
  ])
  expect(events.at(-1)).toMatchObject({ type: 'summary', files: 2, failed: 0 })
  expect(await namesIn(node, '/tree')).toEqual(['a', 'z'])
})

test('put -r: reports and counts unreadable entries, and stores the others', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const folder = await tree()
  const [file, sub] = [path.join(folder, 'a'), path.join(folder, 'sub')]
  failing('open', file, 'EACCES')
  failing('readdir', sub, 'EACCES')
  const events = await putTree(node, folder)
  expect(noticesOf(events).sort()).toEqual([
    ['PERMISSION_DENIED', file],
    ['PERMISSION_DENIED', sub],
  ])
  expect(events.at(-1)).toMatchObject({ type: 'summary', files: 1, failed: 2 })
  expect(await namesIn(node, '/tree')).toEqual(['link', 'z'])
})

test('put -r: stops reading after a failure', async () => {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  const folder = await tree()
  for (let i = 0; i < 40; i++) await fs.writeFile(path.join(folder, `f${i}`), `file ${i}`)
  failing('readdir', path.join(folder, 'sub'), 'EIO')
  const store = world.store.put.bind(world.store)
  let storing = 0
  world.store.put = async (...args) => {
    storing++
    await new Promise((resolve) => setTimeout(resolve, 20))
    return store(...args).finally(() => storing--)
  }
  await expect(putTree(node, folder)).rejects.toThrow('EIO')
  expect(storing).toBe(0)
})

test("put -r: a conditional put fails if the folder's version differs", async () => {
  const node = await (await NamespaceWorld.create()).start()
  const source = { path: await tree(), dev: '', ino: '' }
  const put = (version: number) =>
    collect(node.namespace.putPath(source, '/', { recursive: true, version }))
  await put(0)
  await expect(put(0)).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  const { version } = await node.namespace.stat('/tree')
  await put(version)
  await node.namespace.setAttributes('/tree', { mode: 0o700 })
  await expect(put(version)).rejects.toMatchObject({ code: 'ABORTED' })
})

test('put -r: many links with long targets are split into commands within the size limit', {
  tags: 'slow',
}, async () => {
  const metadata = new SoloMetadata()
  const node = await (await NamespaceWorld.create(metadata)).start()
  const folder = await tree()
  const target = 'x'.repeat(4000)
  for (let i = 0; i < 600; i++) await fs.symlink(target, path.join(folder, 'sub', `l${i}`))
  const events = await putTree(node, folder)
  expect(events.at(-1)).toMatchObject({ symlinks: 601, failed: 0 })
  const sizes = metadata.commands.map((command) =>
    command.type === 'put' ? encodeCommand(command).body.byteLength : 0,
  )
  expect(Math.max(...sizes)).toBeLessThan(1024 * 1024)
})
