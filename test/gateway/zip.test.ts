// @module-tag full
import { execFileSync, spawnSync } from 'node:child_process'
import { lstatSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { ZipWriter } from '../../src/gateway/http/zip.js'
import { collect } from '../support/files.js'
import { bound, NamespaceWorld } from '../support/namespace.js'
import { eventually, tempDir } from '../support/temp.js'
import { auth, bytesOf, startApi } from './fakes.js'

/** Reads a zip file with another program. */
const READ = `
import json, sys, zipfile
with zipfile.ZipFile(sys.argv[1]) as z:
    assert z.testzip() is None
    print(json.dumps([[i.filename, i.file_size, i.external_attr >> 16, list(i.date_time)] for i in z.infolist()]))
`
const has = (command: string, argument: string) => spawnSync(command, [argument]).status === 0

type Listed = [name: string, sizeBytes: number, mode: number, time: number[]]

function listed(path: string): Listed[] {
  const options = { encoding: 'utf8', maxBuffer: 16 * 1024 * 1024 } as const
  return JSON.parse(execFileSync('python3', ['-c', READ, path], options))
}

async function world() {
  const { namespace, files } = await (await NamespaceWorld.create()).start()
  const served = bound(namespace)
  const { url } = await startApi({ namespace: served, files: bound(files) })
  const put = async (path: string, bytes: Uint8Array) => {
    const source = (async function* () {
      yield bytes
    })()
    const mtimeNs = BigInt(Date.UTC(2024, 1, 29, 12)) * 1_000_000n
    await collect(namespace.putStream(source, path, { attributes: { mode: 0o640, mtimeNs } }))
  }
  const zipOf = async (path: string) => {
    const answer = await fetch(`${url}/v1/files${path}`, { headers: auth() })
    expect(answer.status).toBe(200)
    expect(answer.headers.get('content-type')).toBe('application/zip')
    const file = join(tempDir(), 'x.zip')
    writeFileSync(file, Buffer.from(await answer.arrayBuffer()))
    return { file, disposition: answer.headers.get('content-disposition') }
  }
  return { namespace, served, put, zipOf, url }
}

describe.skipIf(!has('python3', '--version') || !has('unzip', '-v'))('zip files', () => {
  test('a folder downloads as a zip file with names, modes, times and symlinks', async () => {
    const { namespace, put, zipOf } = await world()
    await namespace.mkdir('/été/empty', { parents: true })
    await put('/été/a\\..\\b.txt', Buffer.from('hello'))
    await put('/été/large', bytesOf(3_000_000))
    await put('/été/none', Buffer.alloc(0))
    await namespace.symlink('large', '/été/link')
    const { file, disposition } = await zipOf('/%C3%A9t%C3%A9?zip')
    expect(disposition).toContain(
      'attachment; filename="_t_.zip"; filename*=UTF-8\'\'%C3%A9t%C3%A9',
    )
    const entries = listed(file).map(([name, size, mode]) => [name, size, mode.toString(8)])
    expect(entries).toEqual([
      ['été/', 0, '40755'],
      ['été/a_.._b.txt', 5, '100640'],
      ['été/empty/', 0, '40755'],
      ['été/large', 3_000_000, '100640'],
      ['été/link', 5, '120777'],
      ['été/none', 0, '100640'],
    ])
    const out = tempDir()
    execFileSync('unzip', ['-q', file, '-d', out])
    expect(readFileSync(join(out, 'été/large')).equals(bytesOf(3_000_000))).toBe(true)
    expect(readlinkSync(join(out, 'été/link'))).toBe('large')
    expect(lstatSync(join(out, 'été/large')).mtimeMs).toBe(Date.UTC(2024, 1, 29, 12))
  })

  test("a subset of a folder's entries", async () => {
    const { put, zipOf, url } = await world()
    for (const name of ['a', 'b', 'c']) await put(`/${name}`, Buffer.from(name))
    const { file } = await zipOf('/?zip&only=a&only=c')
    expect(listed(file).map(([name]) => name)).toEqual(['a', 'c'])
    const missing = await fetch(`${url}/v1/files/?zip&only=x`, { headers: auth() })
    expect(missing.status).toBe(404)
    const noFolder = await fetch(`${url}/v1/files/a?zip`, { headers: auth() })
    expect(noFolder.status).toBe(412)
  })

  test('an entry that is selected repeatedly is archived once', async () => {
    const { namespace, put, zipOf } = await world()
    await namespace.mkdir('/a')
    for (const path of ['/a/x', '/ab']) await put(path, Buffer.from('x'))
    for (const query of ['only=a/x&only=a&only=a/&only=/a&only=ab', 'only=&only=/&only=a']) {
      const { file } = await zipOf(`/?zip&${query}`)
      expect(listed(file).map(([name]) => name)).toEqual(['a/', 'a/x', 'ab'])
    }
  })

  test('small files of many folders are opened in one round trip, and keep their order', async () => {
    const { namespace, served, put, zipOf } = await world()
    const folders = [...'abcdefghij']
    for (const name of folders) {
      await namespace.mkdir(`/${name}`)
      await put(`/${name}/x`, Buffer.from(name))
    }
    const { open } = served
    const opening = vi.spyOn(served, 'open')
    const allAsked = eventually('all are opened', () => opening.mock.calls.length === 10)
    opening.mockImplementation((...request) => allAsked.then(() => open(...request)))
    const { file } = await zipOf('/?zip')
    const names = folders.flatMap((name) => [`${name}/`, `${name}/x`])
    expect(listed(file).map(([name]) => name)).toEqual(names)
    expect(execFileSync('unzip', ['-p', file]).toString()).toBe(folders.join(''))
  })

  test('a zip file with 70,000 entries', () => {
    const zip = new ZipWriter()
    const pieces: Buffer[] = []
    for (let i = 0; i < 70_000; i++) {
      pieces.push(zip.small({ name: `${i}`, mode: 0o100644, mtimeMs: 0 }, Buffer.from('x')))
    }
    const file = join(tempDir(), 'many.zip')
    writeFileSync(file, Buffer.concat([...pieces, ...zip.finish()]))
    expect(listed(file)).toHaveLength(70_000)
  })
})
