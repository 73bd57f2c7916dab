// @module-tag full
/** The real decoders: libheif and the reader of EXIF in the built thread, and ffmpeg. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { get } from 'node:http'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Level } from 'level'
import { describe, expect, onTestFinished, test } from 'vitest'
import { CaptureTimes } from '../../src/gateway/thumbnails/capture-times.js'
import { dimensionsOf } from '../../src/gateway/thumbnails/dimensions.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { VideoSource } from '../../src/gateway/thumbnails/video-source.js'
import { hasFfmpeg, jpegTakenAt, photo } from '../support/photos.js'
import { ensureBuilt, spawnNode } from '../support/processes.js'
import { memoryTable, pictureOf } from '../support/thumbnails.js'

const MIB = 2 ** 20

function decoders(memoryBytes = 288 * MIB) {
  ensureBuilt()
  const worker = fileURLToPath(new URL('../../dist/thumbnail-worker.js', import.meta.url))
  const { kept, table } = memoryTable()
  const init = { table, worker, memoryBytes, hasRoom: async () => true }
  const [thumbnails, times] = [new Thumbnails(init), new CaptureTimes(init)]
  onTestFinished(async () => void (await Promise.all([thumbnails.stop(), times.stop()])))
  const preview = (name: string) =>
    thumbnails.get(name, pictureOf(photo(name)), { size: 'preview' })
  return { kept, thumbnails, times, preview }
}

const ffmpeg = (args: string, input?: Uint8Array) =>
  execFileSync('ffmpeg', ['-v', 'error', ...args.split(' ')], { input, maxBuffer: 16 * MIB })

/** The size, and the colours of the four pixels around the middle. A misplaced tile changes them. */
function looksOf(jpeg: Uint8Array | undefined): string {
  const { width, height } = dimensionsOf(jpeg!)!
  const pixels = ffmpeg('-f mjpeg -i - -pix_fmt rgb24 -f rawvideo -', jpeg)
  const colourAt = (x: number, y: number) => {
    const at = 3 * ((height / 2 + y) * width + width / 2 + x)
    const strong = [...'rgb'].filter((_, channel) => pixels[at + channel]! > 128).join('')
    return strong === 'rgb' ? 'w' : strong
  }
  return `${width}x${height} ${[-8, 8].map((y) => colourAt(-8, y) + colourAt(8, y)).join('/')}`
}

/** The fixture with so many unused bytes before its index. */
function longVideo(paddingBytes: number): Buffer {
  const video = photo('turned.mp4')
  const index = video.lastIndexOf('moov') - 4
  const long = Buffer.alloc(video.length + paddingBytes)
  video.copy(long, 0, 0, index)
  long.write('free', long.writeUInt32BE(paddingBytes, index))
  video.copy(long, index + paddingBytes, index)
  return long
}

describe.skipIf(!hasFfmpeg())('thumbnails', () => {
  test('HEIC is turned as the camera was held, and a damaged file harms no other', async () => {
    const { preview, thumbnails } = decoders()
    const turned = photo('12mp-turned.heic')
    expect(await thumbnails.get('cut', pictureOf(turned.subarray(0, 500)))).toBeUndefined()
    expect(looksOf(await thumbnails.get('embedded', pictureOf(turned)))).toBe('240x320 br/wg')
    expect(looksOf(await preview('12mp-turned.heic'))).toBe('1536x2048 br/wg')
    expect(looksOf(await preview('one-tile.heic'))).toBe('2048x1536 wb/gr')
  })

  test('32 MiB are enough for 48 megapixels in tiles, and stop a picture without tiles', async () => {
    const { preview } = decoders(32 * MIB)
    expect(await preview('one-tile.heic')).toBeUndefined()
    expect(looksOf(await preview('48mp.heic'))).toBe('2048x1536 rg/bw')
  })

  test('of a video with its index at the end, only a small part is read', async () => {
    const video = pictureOf(longVideo(500 * MIB))
    expect(looksOf(await decoders().thumbnails.get('a', video))).toBe('240x320 br/wg')
    expect(video.readBytes).toBeLessThan(50 * MIB)
  })

  test('playlists, rare codecs and videos without an index get none', async () => {
    const { thumbnails } = decoders()
    const matroska = (codec: string) =>
      ffmpeg(`-f lavfi -i testsrc -frames 1 -c ${codec} -f matroska -`)
    expect(await thumbnails.get('common', pictureOf(matroska('mpeg4')))).toBeDefined()
    const refused = {
      rare: matroska('ffv1'),
      playlist: Buffer.from('#EXTM3U\n#EXTINF:1,\nother.mp4\n'),
      cut: photo('turned.mp4').subarray(0, 1000),
    }
    for (const [name, bytes] of Object.entries(refused)) {
      expect(await thumbnails.get(name, pictureOf(bytes)), name).toBeUndefined()
    }
  })

  test.skipIf(process.platform !== 'linux')(
    'ffmpeg gets no more memory than the limit',
    async () => {
      expect(await decoders(4 * MIB).preview('turned.mp4')).toBeUndefined()
    },
  )

  test('a video whose end is on a node that is away does not count as damaged', async () => {
    const { thumbnails, kept } = decoders()
    const video = pictureOf(longVideo(8 * MIB))
    const { stream } = video.file
    video.file.stream = (range) => {
      if (range.offset > 0) throw new Error('away')
      return stream(range)
    }
    await expect(thumbnails.get('a', video)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    expect(kept.size).toBe(0)
  })
})

test('other programs of the machine cannot read the video that ffmpeg gets', async () => {
  const source = new VideoSource(pictureOf(photo('turned.mp4')).file)
  onTestFinished(() => source.close())
  const { origin } = new URL(await source.listen())
  const [response] = await once(get(origin), 'response')
  expect(response.statusCode).toBe(407)
})

test('the capture time is that of the camera, unless it is nonsense', async () => {
  const { times } = decoders()
  const timeOf = (bytes: Uint8Array) => times.read('a', pictureOf(bytes).file)
  for (const time of [
    '0000:00:00 00:00:00',
    '    :  :     :  :  ',
    '1970:01:01 00:03:00',
    '9999:99:99 99:99:99',
  ]) {
    expect(await timeOf(jpegTakenAt(time)), time).toBe('')
  }
  for (const length of [0, 36, 60])
    expect(await timeOf(photo('small.jpg').subarray(0, length))).toBe('')
  expect(await timeOf(jpegTakenAt('1955:05:01 12:00:00'))).toBe('1955-05-01T12:00:00')
  const atTheEnd = pictureOf(Buffer.concat([Buffer.alloc(5 * MIB), photo('48mp.heic')]))
  expect(await times.read('b', atTheEnd.file)).toBe('2021-07-14T23:30:00')
  expect(await times.cached('b')).toBe('2021-07-14T23:30:00')
  expect(atTheEnd.readBytes).toBeLessThan(MIB)
})

test('a limited user gets previews and times only of own files, also if others are cached', async () => {
  const node = await spawnNode()
  const ask = (token: string, target: string, init: RequestInit = {}) =>
    fetch(`${node.api}/v1/${target}`, { ...init, headers: { authorization: `Bearer ${token}` } })
  for (const folder of ['own', 'other']) {
    await node.ok(['mkdir', `/${folder}`])
    await ask(node.token, `files/${folder}/a.jpg`, { method: 'PUT', body: photo('small.jpg') })
  }
  const { token } = JSON.parse(
    (await node.ok(['token', 'create', '--path', '/own', '--json'])).stdout,
  )
  const answer = await ask(token, 'capture-times?path=/own/a.jpg&path=/own/gone.jpg&path=/own')
  const { times } = (await answer.json()) as { times: object }
  expect(Object.values(times)).toEqual(['2019-03-02T00:10:00'])
  expect((await ask(token, 'thumbnails/own/a.jpg?preview')).status).toBe(200)
  expect((await ask(token, 'thumbnails/other/a.jpg?preview')).status).toBe(403)
  expect((await ask(token, 'capture-times?path=/own/a.jpg&path=/other/a.jpg')).status).toBe(403)
  expect(await (await ask(token, 'capture-times?path=/own/../other/a.jpg')).text()).not.toContain(
    '2019-',
  )
  expect((await ask(token, 'capture-times')).status).toBe(400)
})

test('purge removes the thumbnail, the preview and the capture time from the database', async () => {
  const node = await spawnNode()
  const headers = { authorization: `Bearer ${node.token}` }
  for (const year of [2001, 2002]) {
    const body = jpegTakenAt(`${year}`)
    await fetch(`${node.api}/v1/files/${year}`, { method: 'PUT', headers, body })
    for (const target of [
      `thumbnails/${year}`,
      `thumbnails/${year}?preview`,
      `capture-times?path=/${year}`,
    ]) {
      expect((await fetch(`${node.api}/v1/${target}`, { headers })).status).toBe(200)
    }
  }
  const { cid } = JSON.parse((await node.ok(['stat', '/2001', '--json'])).stdout)
  await node.ok(['purge', '/2001', '--force'])
  // The records are removed before the bytes.
  await expect.poll(async () => (await node.run(['verify', cid])).stderr).toContain('was purged')
  await node.stop()
  const meta = new Level(join(node.dataDir, 'meta'))
  onTestFinished(() => meta.close())
  const keys = await meta.sublevel('thumbnails').keys({ lt: '~' }).all()
  expect(keys.map((key) => key.startsWith(cid))).toEqual([false, false, false])
})
