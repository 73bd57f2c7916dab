import { spawn } from 'node:child_process'
import { once } from 'node:events'
import fs, { chmod, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { FORMAT, startTimeOf } from '../../src/base/index.js'
import { DataDir, openMeta } from '../../src/store/index.js'
import { tempDir } from '../support/temp.js'
import { openStore } from './level-support.js'

test('data dir: a missing directory gives exit code 10 and a hint', async () => {
  const path = join(tempDir(), 'none')
  await expect(DataDir.open(path, { create: false })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    exitCode: 10,
    hint: 'create one with: dps-node init',
  })
  expect(await DataDir.exists(path)).toBe(false)
  await expect(stat(path)).rejects.toThrow()
})

test('data dir: a folder that the file system rejects is tried twice, without recursion', async () => {
  const path = join(tempDir(), 'refused')
  const real = fs.mkdir
  const tries: unknown[] = []
  const spy = vi.spyOn(fs, 'mkdir').mockImplementation(async (at, options) => {
    if (at !== path) return real(at, options)
    tries.push(options)
    throw Object.assign(new Error('refused'), { code: 'ENOENT' })
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
  await expect(DataDir.open(path, { create: true })).rejects.toThrow("doesn't allow new folders")
  expect(tries).toEqual([{ mode: 0o700 }, { mode: 0o700 }])
})

test('data dir: is created with private permissions and a version, and can be reopened', async () => {
  const path = join(tempDir(), 'new')
  const dir = await DataDir.open(path, { create: true })
  expect((await stat(path)).mode & 0o777).toBe(0o700)
  expect(JSON.parse(await readFile(dir.paths.version, 'utf8'))).toEqual({ dataFormat: FORMAT })
  await dir.close()
  await (await DataDir.open(path, { create: false })).close()
  expect((await readdir(path)).sort()).toEqual(['version.json', 'version.json.copy'])
})

test('data dir: rejects a folder containing other files, and leaves it unchanged', async () => {
  const path = tempDir()
  await chmod(path, 0o755)
  await writeFile(join(path, 'thesis.tex'), 'x')
  await expect(DataDir.open(path, { create: true })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    message: expect.stringContaining('"thesis.tex"'),
    hint: expect.stringContaining('--data-dir'),
  })
  expect((await stat(path)).mode & 0o777).toBe(0o755)
  expect(await readdir(path)).toEqual(['thesis.tex'])
})

test('data dir: accepts an empty disk and a prepared config.toml', async () => {
  const path = tempDir()
  await mkdir(join(path, 'lost+found'))
  await writeFile(join(path, 'config.toml'), '')
  await (await DataDir.open(path, { create: true })).close()
  expect(await readdir(path)).toContain('version.json')
})

test('data dir: only one user at a time, even within a process', async () => {
  const path = tempDir()
  const dir = await DataDir.open(path, { create: true })
  await expect(DataDir.open(path, { create: false })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    exitCode: 11,
  })
  await dir.close()
  await (await DataDir.open(path, { create: false })).close()
})

test('data dir: a lock is valid while its process is running', async () => {
  const path = tempDir()
  await (await DataDir.open(path, { create: true })).close()
  const child = spawn(process.execPath, ['-e', 'setInterval(() => {}, 1000)'])
  try {
    await writeFile(join(path, 'lock'), JSON.stringify({ pid: child.pid }))
    await expect(DataDir.open(path, { create: false })).rejects.toMatchObject({
      exitCode: 11,
      message: expect.stringContaining(String(child.pid)),
    })
  } finally {
    child.kill('SIGKILL')
    await new Promise((resolve) => child.once('exit', resolve))
  }
  await (await DataDir.open(path, { create: false })).close()
})

test('data dir: a lock is stale if its process id has been reused', async () => {
  const path = tempDir()
  await (await DataDir.open(path, { create: true })).close()
  // The parent process of this test is alive, but it has another start time.
  await writeFile(join(path, 'lock'), JSON.stringify({ pid: process.ppid, started: 'boot:1' }))
  await (await DataDir.open(path, { create: false })).close()
})

test("data dir: a killed process's lock is stale even before its parent reaps it", async ({
  skip,
}) => {
  if (process.platform !== 'linux') skip('only Linux tells zombies apart')
  const path = tempDir()
  await (await DataDir.open(path, { create: true })).close()
  // Its event loop is blocked until its input ends, so it doesn't wait for its child.
  const parent = spawn(process.execPath, [
    '-e',
    `const child = child_process.spawn(process.execPath, ['-e', 'process.stdin.resume()'])
     fs.writeSync(1, String(child.pid))
     fs.readFileSync(0)
     process.exit()`,
  ])
  onTestFinished(() => void parent.stdin.end())
  const pid = Number(await once(parent.stdout, 'data'))
  await writeFile(join(path, 'lock'), JSON.stringify({ pid, started: startTimeOf(pid) }))
  await expect(DataDir.open(path, { create: false })).rejects.toMatchObject({ exitCode: 11 })

  process.kill(pid, 'SIGKILL')
  await expect.poll(() => readFile(`/proc/${pid}/status`, 'utf8')).toMatch(/zombie.*Threads:\t1\n/s)
  await (await DataDir.open(path, { create: false })).close()
})

test.skipIf(process.platform === 'win32').each([
  [
    'a data directory',
    async (path: string) => (await DataDir.open(path, { create: true })).close(),
  ],
  ['a disk', async (path: string) => (await openStore(path)).stop()],
])('%s is made private at each startup, unless it is only shared with a group', async (_, use) => {
  const path = tempDir()
  const modeAfter = async (mode: number) => {
    await chmod(path, mode)
    await use(path)
    return (await stat(path)).mode & 0o777
  }
  expect(await modeAfter(0o755), 'new').toBe(0o700)
  expect(await modeAfter(0o755), 'copied').toBe(0o700)
  expect(await modeAfter(0o750)).toBe(0o750)
})

test('data dir: only one of ten processes takes over a stale lock', async () => {
  const path = tempDir()
  await (await DataDir.open(path, { create: true })).close()
  await writeFile(join(path, 'lock'), '{"pid":999999999}')
  const opens = await Promise.allSettled(
    Array.from({ length: 10 }, () => DataDir.open(path, { create: false })),
  )
  const won = opens.filter(({ status }) => status === 'fulfilled')
  expect(won).toHaveLength(1)
})

test('data dir: rejects a newer version without changing it', async () => {
  const path = tempDir()
  await writeFile(join(path, 'version.json'), JSON.stringify({ dataFormat: FORMAT + 1 }))
  await expect(DataDir.open(path, { create: true })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    reason: 'OTHER_FORMAT',
    hint: expect.stringContaining('newer'),
  })
  expect(await readdir(path)).toEqual(['version.json'])
})

test('data dir: a corrupt or missing version is an error, and existing data is kept', async () => {
  const path = tempDir()
  await writeFile(join(path, 'version.json'), 'oops')
  await expect(DataDir.open(path, { create: true })).rejects.toMatchObject({ code: 'DATA_LOSS' })
  const other = tempDir()
  await mkdir(join(other, 'disk'))
  await expect(DataDir.open(other, { create: true })).rejects.toMatchObject({ code: 'DATA_LOSS' })
})

test('meta: a second user gets an error; corruption is DATA_LOSS', async () => {
  const path = join(tempDir(), 'meta')
  const meta = await openMeta(path)
  await expect(openMeta(path)).rejects.toMatchObject({ exitCode: 11 })
  await meta.close()
  await writeFile(join(path, 'CURRENT'), 'MANIFEST-999999\n')
  await expect(openMeta(path)).rejects.toMatchObject({
    code: 'DATA_LOSS',
    message: expect.stringContaining('MANIFEST-999999 is missing'),
  })
})

test('data dir: a new directory does not reuse an identity erased by release 0.2.0', async () => {
  const path = tempDir()
  await writeFile(join(path, 'identity.key.copy'), 'x')
  await (await DataDir.open(path, { create: true })).close()
  expect(await readdir(path)).not.toContain('identity.key.copy')
})

test('data dir: a new one can be created after erasing one that had every kind of entry', async () => {
  const path = tempDir()
  const dir = await DataDir.open(path, { create: true })
  await dir.close()
  const { root: _, version: __, lock: ___, ...entries } = dir.paths
  for (const entry of Object.values(entries))
    if (!/\.(json|protected)$/.test(entry)) await mkdir(entry, { recursive: true })
  await DataDir.erase(path, { identity: false })
  await (await DataDir.open(path, { create: true })).close()
})

test('data dir: erasing keeps settings, the identity and other files', async () => {
  const path = tempDir()
  const dir = await DataDir.open(path, { create: true })
  for (const each of [dir.paths.disk, dir.paths.raft, `${dir.paths.raft}.before-1`]) {
    await mkdir(join(each, 'x'), { recursive: true })
  }
  for (const each of [dir.paths.identity, dir.paths.config, join(path, 'photos')]) {
    await writeFile(each, 'x')
  }
  await expect(DataDir.erase(path, { identity: false })).rejects.toMatchObject({ exitCode: 11 })
  await dir.close()
  await DataDir.erase(path, { identity: false })
  expect((await readdir(path)).sort()).toEqual(['config.toml', 'identity.key', 'photos'])
  await rm(join(path, 'photos'))
  await (await DataDir.open(path, { create: true })).close()
  await DataDir.erase(path, { identity: true })
  expect(await readdir(path)).toEqual(['config.toml'])
})
