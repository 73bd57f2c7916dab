// @module-tag full
/** When ffmpeg runs, and what it could do if a video took it over. Other programs play its part. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { decoderFilesIn, findProgram } from '../../src/gateway/thumbnails/decoder-files.js'
import { sandboxed } from '../../src/gateway/thumbnails/ffmpeg.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { hasFfmpeg, photo } from '../support/photos.js'
import { tempDir } from '../support/temp.js'
import { memoryTable, pictureOf } from '../support/thumbnails.js'

/** Requests a video's thumbnail on a machine that has only the programs in `folder`. */
async function thumbnailWith(folder: string, allowsUnsandboxed = false) {
  vi.stubEnv('PATH', folder)
  onTestFinished(() => void vi.unstubAllEnvs())
  const told: string[] = []
  const tell = (text: string) => void told.push(text)
  const thumbnails = new Thumbnails({
    table: memoryTable().table,
    decoders: decoderFilesIn(folder),
    hasFreeSpace: async () => true,
    memoryBytes: () => 640 * 2 ** 20,
    ffmpeg: { allowsUnsandboxed, onNoSandbox: tell },
  })
  onTestFinished(() => thumbnails.stop())
  const made = await thumbnails.get('a', pictureOf(photo('turned.mp4')), { onMissing: tell })
  return { made: made && Buffer.from(made).toString(), told }
}

function folderWith(scripts: Record<string, string>): string {
  const folder = tempDir()
  for (const [name, code] of Object.entries(scripts))
    writeFileSync(join(folder, name), `#!/bin/sh\n${code}\n`, { mode: 0o755 })
  return folder
}

const LEAVES_MARK = ': > "$0.ran"; printf frame'

test.skipIf(process.platform !== 'linux').each([
  [{}, 'bubblewrap is not installed'],
  [{ bwrap: 'echo no namespaces >&2; exit 1' }, "it doesn't start in bubblewrap (no namespaces)"],
])('without a working sandbox, ffmpeg runs only if the setting allows it', async (more, reason) => {
  const folder = folderWith({ ffmpeg: LEAVES_MARK, ...more })
  expect(await thumbnailWith(folder)).toEqual({ made: undefined, told: [reason, 'bubblewrap'] })
  expect(existsSync(join(folder, 'ffmpeg.ran'))).toBe(false)
  expect(await thumbnailWith(folder, true)).toEqual({ made: 'frame', told: [] })
})

test.skipIf(!hasFfmpeg())('a sandbox that works is used despite the setting', async () => {
  const folder = tempDir()
  symlinkSync(findProgram('bwrap')!, join(folder, 'bwrap'))
  // In place of a frame, this ffmpeg prints its arguments.
  symlinkSync(findProgram('echo')!, join(folder, 'ffmpeg'))
  const log = join(folder, 'log')
  const spy = folderWith({ bwrap: `echo "$@" >> ${log}; exec ${folder}/bwrap "$@"` })
  expect((await thumbnailWith(`${spy}:${folder}`, true)).made).toContain('-i pipe:0')
  expect(readFileSync(log, 'utf8')).toContain('-i pipe:0')
})

test.skipIf(!hasFfmpeg())('a sandboxed program has no files, network or processes', async () => {
  const key = join(tempDir(), 'key')
  writeFileSync(key, 'secret')
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const bash = findProgram('bash')!
  const succeeds = ([program, ...args]: string[], code: string) =>
    spawnSync(program!, [...args, '-c', code]).status === 0
  const confined = sandboxed(findProgram('bwrap')!, bash)
  expect(succeeds(confined, ':')).toBe(true)
  for (const attempt of [
    `: < ${key}`,
    ': < /etc/passwd',
    `: < /dev/tcp/127.0.0.1/${(server.address() as AddressInfo).port}`,
    `kill -0 ${process.pid}`,
  ]) {
    expect([succeeds([bash], attempt), succeeds(confined, attempt)], attempt).toEqual([true, false])
  }
  expect(succeeds(confined, 'test -w / || test -w /usr/lib')).toBe(false)
})
