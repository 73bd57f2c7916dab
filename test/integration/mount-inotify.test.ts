// @module-tag full
/** `mount --inotify`: what watchers see, and that raising the events changes no file. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const isInstalled = (command: string) => spawnSync(command, ['-h']).error === undefined
const put = (node: TestNode, path: string, input = 'text') => node.ok(['put', '-', path], { input })

/** Mounts a new node that has the folder `/music`, and watches the mount recursively. */
async function watchedMount() {
  const node = await spawnNode()
  await node.ok(['mkdir', '/music'])
  const mount = await mountNode(node, '--inotify')
  const events = 'create,modify,close_write,move,delete'
  const watcher = spawn('inotifywait', ['-mr', '-e', events, '--format', '%e %w%f', mount])
  cleanUp(() => void watcher.kill('SIGKILL'))
  let [output, notes, marks] = ['', '', 0]
  watcher.stdout.on('data', (text) => (output += text))
  watcher.stderr.on('data', (text) => (notes += text))
  await eventually('the watches', () => notes.includes('established'))
  const lines = () => output.replaceAll(`${mount}/`, '').replaceAll(',CLOSE ', ' ').split('\n')
  const seen = (line: string) => eventually(line, () => lines().includes(line))
  /** Returns the events since the last call, once a later change in `/music` has arrived too. */
  const take = async () => {
    await put(node, `/music/mark${++marks}`)
    await seen(`CLOSE_WRITE music/mark${marks}`)
    const taken = lines().filter((line) => line !== '' && !line.includes('music/mark'))
    output = ''
    return taken
  }
  const logPath = join(node.dataDir, 'mounts', `${encodeURIComponent(mount)}.log`)
  return { node, mount, lines, seen, take, log: () => fs.readFileSync(logPath, 'utf8') }
}

function localFolder(files: number): string {
  const folder = tempDir()
  for (let i = 0; i < files; i++) fs.writeFileSync(join(folder, `${i}`), `file ${i}`)
  return folder
}

describe.skipIf(noMountReason !== undefined || !isInstalled('inotifywait'))('--inotify', () => {
  test('watchers see each kind of change, and no version is added', async () => {
    const { node, mount, take, log } = await watchedMount()
    await put(node, '/music/a')
    expect(await take()).toEqual(['CREATE music/a', 'MODIFY music/a', 'CLOSE_WRITE music/a'])
    await put(node, '/music/a', 'longer text')
    const stat = (await node.ok(['stat', '--json', '/music/a'])).stdout
    expect(await take()).toEqual(['MODIFY music/a', 'CLOSE_WRITE music/a'])
    expect(JSON.parse((await node.ok(['stat', '--json', '/music/a'])).stdout).version).toBe(
      JSON.parse(stat).version,
    )
    await node.ok(['mkdir', '/music/new'])
    expect(await take()).toEqual(['CREATE,ISDIR music/new'])
    await node.ok(['mv', '/music/a', '/music/new/b'])
    expect(await take()).toEqual(['MOVED_FROM music/a', 'MOVED_TO music/new/b'])
    await node.ok(['mv', '/music/new', '/music/old'])
    expect(await take()).toEqual(['MOVED_FROM,ISDIR music/new', 'MOVED_TO,ISDIR music/old'])
    expect(fs.readFileSync(join(mount, 'music/old/b'), 'utf8')).toBe('longer text')
    await node.ok(['rm', '/music/old/b'])
    expect(await take()).toEqual(['DELETE music/old/b'])
    await node.ok(['rm', '-r', '/music/old'])
    expect(await take()).toEqual(['DELETE,ISDIR music/old'])
    expect(fs.existsSync(join(mount, 'music/old'))).toBe(false)
    expect(log()).toBe('')
  })

  test("the mount's own changes are not reported twice", async () => {
    const { mount, take } = await watchedMount()
    const steps = 'echo 1 > a; sync a; chmod 600 a; mv a b; ln -s b c; mkdir d; rmdir d; rm c'
    execFileSync('sh', ['-ec', steps], { cwd: join(mount, 'music') })
    expect((await take()).join().replaceAll('music/', '')).toBe(
      'CREATE a,MODIFY a,CLOSE_WRITE a,MOVED_FROM a,MOVED_TO b,CREATE c,CREATE,ISDIR d,DELETE,ISDIR d,DELETE c',
    )
  })

  test('an import is reported completely, and other folders take turns with it', async () => {
    const { node, lines, seen, take } = await watchedMount()
    await node.ok(['mkdir', '/import'])
    await take()
    await node.ok(['put', '-r', `${localFolder(2000)}/.`, '/import'])
    await put(node, '/music/urgent')
    const imported = () => lines().filter((line) => line.startsWith('CLOSE_WRITE import/'))
    await seen('CLOSE_WRITE music/urgent')
    await eventually('all files', () => imported().length === 2000)
    expect(lines().at(-2)).toContain('import/')
  })

  test('changes during a gap in the feed are reported', async () => {
    const { node, mount, seen, take } = await watchedMount()
    await put(node, '/music/old')
    await take()
    const server = mountServerOf(mount)
    process.kill(server, 'SIGSTOP')
    try {
      await node.stop()
      await node.start()
      await put(node, '/music/new')
      await node.ok(['rm', '/music/old'])
      await node.stop()
      await node.start()
    } finally {
      process.kill(server, 'SIGCONT')
    }
    await seen('CLOSE_WRITE music/new')
    await seen('DELETE music/old')
  })

  test('a successor refuses the calls of the actor of a crashed server', async () => {
    const { node, mount } = await watchedMount()
    await put(node, '/music/precious')
    // This stands in for an actor that was about to report a removal when its server crashed.
    const script = `
      process.title = 'dps-inotify'
      process.stdin.on('data', () => fs.unlinkSync('${mount}/music/precious'))
      console.log()`
    const actor = spawn(process.execPath, ['-e', script])
    let [isReady, errors] = [false, '']
    actor.stdout.on('data', () => (isReady = true))
    actor.stderr.on('data', (text) => (errors += text))
    await eventually('the actor', () => isReady)
    const server = mountServerOf(mount)
    process.kill(server, 'SIGKILL')
    await eventually('a successor', () => mountServerOf(mount) !== server)
    actor.stdin.end('go')
    await new Promise((resolve) => actor.once('close', resolve))
    expect(errors).toContain('EPERM')
    expect((await node.ok(['cat', '/music/precious'])).stdout).toBe('text')
  })

  test('files that cover the mount point are left alone', async () => {
    const { node, mount, take, log } = await watchedMount()
    await put(node, '/music/a')
    await take()
    const cover = tempDir()
    fs.mkdirSync(join(cover, 'music'))
    fs.writeFileSync(join(cover, 'music/a'), 'local')
    execFileSync('mount', ['--bind', cover, mount])
    cleanUp(() => void spawnSync('umount', ['-l', mount]))
    await node.ok(['rm', '/music/a'])
    await eventually('a report', () => log().includes('no longer visible'))
    expect(fs.readFileSync(join(cover, 'music/a'), 'utf8')).toBe('local')
  })

  test('a read-only mount is refused', async () => {
    const node = await spawnNode()
    const { stderr } = await node.run(['mount', tempDir(), '--inotify', '--read-only'])
    expect(stderr).toContain('requires a writable mount')
  })

  test.skipIf(!isInstalled('minidlnad'))('minidlna follows uploads and deletions', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/music'])
    const mount = await mountNode(node, '--inotify')
    const [home, port] = [tempDir(), await freePort()]
    const settings = { media_dir: `A,${mount}/music`, db_dir: home, log_dir: home, port }
    const text = Object.entries({ ...settings, inotify: 'yes', network_interface: 'lo' })
    fs.writeFileSync(join(home, 'conf'), text.map((pair) => `${pair.join('=')}\n`).join(''))
    // In a network namespace of its own, it can't announce itself to anybody.
    const start = `ip link set lo up; exec minidlnad -S -f conf -P ${home}/pid`
    const server = spawn('unshare', ['-n', 'sh', '-c', start], { cwd: home, stdio: 'ignore' })
    cleanUp(() => void server.kill('SIGKILL'))
    const watches = () =>
      execFileSync('sh', ['-c', `cat /proc/${server.pid}/fdinfo/*`], { stdio: 'pipe' })
    await eventually('its watch', () => watches().includes('inotify wd:'))
    const query = `import sqlite3
for path, in sqlite3.connect('files.db').execute("select path from details where mime like 'audio%' order by 1"): print(path)`
    const songs = () =>
      execFileSync('python3', ['-c', query], { cwd: home, encoding: 'utf8', stdio: 'pipe' })
    const listed = (...paths: string[]) =>
      eventually(`${paths}`, () => songs() === paths.map((path) => `${mount}${path}\n`).join(''))
    const wav = `import wave
with wave.open('song', 'w') as w: w.setparams((1, 2, 8000, 0, 'NONE', '')); w.writeframes(bytes(16000))`
    execFileSync('python3', ['-c', wav], { cwd: home })

    await node.ok(['put', join(home, 'song'), '/music/a.wav'])
    await listed('/music/a.wav')
    await node.ok(['mkdir', '/music/album'])
    await node.ok(['put', join(home, 'song'), '/music/album/b.wav'])
    await listed('/music/a.wav', '/music/album/b.wav')
    await node.ok(['rm', '/music/a.wav'])
    await listed('/music/album/b.wav')
    await node.ok(['rm', '-r', '/music/album'])
    await listed()
  })
})
