// @module-tag full
/** The real decoders: the libraries in the built decoder process, and ffmpeg. */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Level } from 'level'
import { describe, expect, onTestFinished, test } from 'vitest'
import { CaptureTimes } from '../../src/gateway/thumbnails/capture-times.js'
import { loadVips } from '../../src/gateway/thumbnails/decoder/vips.js'
import { decoderFilesIn, findProgram } from '../../src/gateway/thumbnails/decoder-files.js'
import { Thumbnails } from '../../src/gateway/thumbnails/thumbnails.js'
import { videoFrame } from '../../src/gateway/thumbnails/video-frame.js'
import { hasFfmpeg, jpegTakenAt, motionPhoto, photo, takeoutJson } from '../support/photos.js'
import { ensureBuilt, spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { memoryTable, pictureOf } from '../support/thumbnails.js'

const MIB = 2 ** 20
const DIST = fileURLToPath(new URL('../../dist', import.meta.url))

function decoders(memoryBytes = 640 * MIB) {
  ensureBuilt()
  const { kept, table } = memoryTable()
  const init = {
    table,
    decoders: decoderFilesIn(DIST),
    memoryBytes: () => memoryBytes,
    hasFreeSpace: async () => true,
  }
  const [thumbnails, times] = [new Thumbnails(init), new CaptureTimes(init)]
  onTestFinished(async () => void (await Promise.all([thumbnails.stop(), times.stop()])))
  const preview = (name: string) =>
    thumbnails.get(name, pictureOf(photo(name)), { size: 'preview' })
  return { kept, thumbnails, times, preview }
}

const ffmpeg = (args: string, input?: Uint8Array) =>
  execFileSync('ffmpeg', ['-v', 'error', ...args.split(' ')], { input, maxBuffer: 16 * MIB })

function pixelsOf(jpeg: Uint8Array | undefined) {
  const ppm = ffmpeg('-f mjpeg -i - -pix_fmt rgb24 -c ppm -f image2pipe -', jpeg)
  const [header, width, height] = /^P6\n(\d+) (\d+)\n255\n/.exec(ppm.toString('latin1', 0, 20))!
  return { width: Number(width), height: Number(height), pixels: ppm.subarray(header.length) }
}

/**
 * The size, and the colours of the four pixels around the middle. A misplaced tile changes them.
 */
function looksOf(jpeg: Uint8Array | undefined): string {
  const { width, height, pixels } = pixelsOf(jpeg)
  const colourAt = (x: number, y: number) => {
    const at = 3 * ((height / 2 + y) * width + width / 2 + x)
    const strong = [...'rgb'].filter((_, channel) => pixels[at + channel]! > 128).join('')
    return strong === 'rgb' ? 'w' : strong
  }
  return `${width}x${height} ${[-8, 8].map((y) => colourAt(-8, y) + colourAt(8, y)).join('/')}`
}

/** The fixture with so many unused bytes before its index. */
function longVideo(paddingBytes: number, name = 'turned.mp4'): Buffer {
  const video = photo(name)
  const index = video.lastIndexOf('moov') - 4
  const long = Buffer.alloc(video.length + paddingBytes)
  video.copy(long, 0, 0, index)
  long.write('free', long.writeUInt32BE(paddingBytes, index))
  video.copy(long, index + paddingBytes, index)
  return long
}

const largeJpeg = (width: number, height: number) =>
  ffmpeg(`-f mjpeg -i - -s ${width}x${height} -sws_flags neighbor -f mjpeg -`, photo('small.jpg'))

const CGROUPS = fs.existsSync('/sys/fs/cgroup/memory')
  ? { root: '/sys/fs/cgroup/memory', limit: 'memory.limit_in_bytes' }
  : { root: '/sys/fs/cgroup', limit: 'memory.max' }

function canLimitMemory(): boolean {
  try {
    const group = fs.mkdtempSync(join(CGROUPS.root, 'dps-photos-'))
    const hasLimit = fs.existsSync(join(group, CGROUPS.limit))
    fs.rmdirSync(group)
    if (hasLimit) return true
  } catch {
    // Only root may create a group.
  }
  console.log('notice: the test of photos with 1 GB is skipped, because it cannot create a cgroup')
  return false
}

describe.skipIf(!hasFfmpeg())('thumbnails', () => {
  test('HEIC is rotated to the camera orientation, and a corrupt file does not affect others', async () => {
    const { preview, thumbnails } = decoders()
    const turned = photo('12mp-turned.heic')
    expect(await thumbnails.get('cut', pictureOf(turned.subarray(0, 500)))).toBeUndefined()
    expect(looksOf(await thumbnails.get('embedded', pictureOf(turned)))).toBe('240x320 br/wg')
    expect(looksOf(await preview('12mp-turned.heic'))).toBe('1536x2048 br/wg')
    expect(looksOf(await preview('one-tile.heic'))).toBe('2048x1536 wb/gr')
  })

  test('250 MiB is enough for a tiled 48-megapixel image', async () => {
    expect(looksOf(await decoders(250 * MIB).preview('48mp.heic'))).toBe('2048x1536 rg/bw')
  })

  test('all formats, orientations and colour models render correctly', async () => {
    const { preview } = decoders()
    const turned = [2, 3, 4, 5, 6, 7, 8].map((orientation) => `orientation-${orientation}.jpg`)
    const others = 'progressive.jpg alpha.png picture.webp animated.gif alpha.heic 10-bit.heic'
    for (const name of [...turned, ...others.split(' ')])
      expect(looksOf(await preview(`phones/${name}`)), name).toBe('64x48 rg/bw')
    // Printed blue is too dark to count as blue.
    expect(looksOf(await preview('phones/cmyk.jpg'))).toBe('64x48 rg/w')
    expect(looksOf(await preview('phones/mirrored-tiles.heic'))).toBe('1200x900 rg/bw')
  })

  test('Display P3 is converted to sRGB, and metadata is stripped', async () => {
    const { preview } = decoders()
    for (const name of ['p3.jpg', 'p3.heic', 'p3-nclx.heic']) {
      const [red, green] = pixelsOf(await preview(`phones/${name}`)).pixels
      expect([red! > 248, green! < 20], name).toEqual([true, true])
    }
    expect(Buffer.from((await preview('small.jpg'))!).includes('2019:03:02')).toBe(false)
  })

  test('a panorama keeps its aspect ratio, and a truncated JPEG is partially rendered', async () => {
    const { thumbnails } = decoders()
    const panorama = largeJpeg(24_000, 2_000)
    expect(looksOf(await thumbnails.get('wide', pictureOf(panorama)))).toBe('480x40 rg/bw')
    const half = pictureOf(panorama.subarray(0, panorama.length / 2))
    expect(pixelsOf(await thumbnails.get('half', half)).pixels[0]).toBeGreaterThan(200)
    expect(await thumbnails.get('header', pictureOf(panorama.subarray(0, 40)))).toBeUndefined()
  })

  test.skipIf(!canLimitMemory())(
    'with a 1 GB limit, a 50-megapixel JPEG and a 48-megapixel HEIC get thumbnails',
    async () => {
      const group = fs.mkdtempSync(join(CGROUPS.root, 'dps-photos-'))
      fs.writeFileSync(join(group, CGROUPS.limit), '1000000000')
      const prefix = ['sh', '-c', `echo $$ >${group}/cgroup.procs && exec "$@"`, 'sh']
      // The page cache fills the group, as on any node that has stored something.
      const fill = [
        'dd',
        'if=/dev/zero',
        `of=${tempDir()}/cached`,
        'bs=1M',
        'count=1000',
        'conv=fsync',
      ]
      execFileSync(prefix[0]!, [...prefix.slice(1), ...fill], { stdio: 'ignore' })
      const node = await spawnNode({ prefix })
      onTestFinished(async () => {
        await node.stop()
        fs.rmdirSync(group)
      })
      const headers = { authorization: `Bearer ${node.token}` }
      for (const [name, body] of Object.entries({
        'a.jpg': largeJpeg(8160, 6120),
        'a.heic': photo('48mp.heic'),
      })) {
        await fetch(`${node.api}/v1/files/${name}`, { method: 'PUT', headers, body })
        const response = await fetch(`${node.api}/v1/thumbnails/${name}`, { headers })
        expect(response.status, name).toBe(200)
        expect(looksOf(new Uint8Array(await response.arrayBuffer()))).toBe('480x360 rg/bw')
      }
    },
  )

  test('only a small part of a video is read if its index is at the end', async () => {
    const video = pictureOf(longVideo(500 * MIB))
    expect(looksOf(await decoders().thumbnails.get('a', video))).toBe('240x320 br/wg')
    expect(video.readBytes).toBeLessThan(50 * MIB)
  })

  test('playlists, rare codecs and videos without an index get no thumbnail', async () => {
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

  test('a video gets a thumbnail in each container, wherever its index is', async () => {
    const { thumbnails } = decoders()
    const folder = tempDir()
    const sources = '-f lavfi -i testsrc -f lavfi -i sine -t 2 -c:v mpeg4'
    for (const [name, flags] of Object.entries({
      'late.mov': '',
      'early.mp4': ' -movflags faststart',
      'fragments.mp4': ' -movflags frag_keyframe+empty_moov',
      'a.avi': '',
      'a.mkv': '',
    })) {
      ffmpeg(`${sources}${flags} ${join(folder, name)}`)
      const made = await thumbnails.get(name, pictureOf(fs.readFileSync(join(folder, name))))
      expect(pixelsOf(made), name).toMatchObject({ width: 320, height: 240 })
    }
  })

  test.skipIf(process.platform !== 'linux')('ffmpeg is held to the memory limit', async () => {
    const { file } = pictureOf(photo('turned.mp4'))
    const job = {
      ffmpeg: [findProgram('ffmpeg')!],
      file,
      demuxer: 'mov',
      side: 480,
      timeoutMs: 20_000,
    } as const
    expect(await videoFrame({ ...job, memoryBytes: 4 * MIB }, new AbortController())).toHaveLength(
      0,
    )
  })

  test('a video whose end is on an offline node is not treated as corrupt', async () => {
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

test('the capture time comes from the camera, unless it is implausible', async () => {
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
  const atTheEnd = pictureOf(
    Buffer.concat([photo('phones/alpha.png'), Buffer.alloc(5 * MIB), photo('48mp.heic')]),
  )
  expect(await times.read('b', atTheEnd.file)).toBe('2021-07-14T23:30:00')
  expect(await times.cached(['b'])).toEqual(['2021-07-14T23:30:00'])
  expect(atTheEnd.readBytes).toBeLessThan(MIB)
})

test('a video uses its local time if recorded, and UTC otherwise', async () => {
  const { times } = decoders()
  for (const [name, time] of Object.entries({
    'phones/iphone.mov': '2021-07-04T23:30:00',
    'phones/samsung.mp4': '2021-07-04T23:30:00',
    'phones/android.mp4': '2021-07-05T06:30:00Z',
    // Its date is zero.
    'turned.mp4': '',
  })) {
    const video = pictureOf(longVideo(50 * MIB, name))
    expect(await times.read(name, video.file), name).toBe(time)
    expect(video.readBytes).toBeLessThan(MIB)
  }
  expect(await times.read('cut', pictureOf(photo('phones/iphone.mov').subarray(0, 500)).file)).toBe(
    '',
  )
  expect(await times.cached(['turned.mp4', 'other'])).toEqual(['', undefined])
})

test.each(['', '-'])('a file that an earlier version cached as %j is read again', async (none) => {
  const { times, kept } = decoders()
  kept.set('a/taken', Buffer.from(none))
  expect(await times.cached(['a'])).toEqual([undefined])
  expect(await times.read('a', pictureOf(motionPhoto()).file)).toBe('2021-07-04T10:00:00')
})

test('dates are found in unusual EXIF, XMP, TIFF, RAW, AVI and Takeout files', async () => {
  const { times } = decoders()
  const timeOf = (bytes: Uint8Array) => times.read('a', pictureOf(bytes).file)
  for (const name of ['padded.jpg', 'zone.jpg', 'xmp.jpg', 'scan.tif', 'sidecar.xmp'])
    expect(await timeOf(photo(`dates/${name}`)), name).toBe('2021-07-04T10:00:00')
  expect(await timeOf(photo('dates/clip.avi'))).toBe('2021-07-04T00:00:00')
  expect(await timeOf(takeoutJson('2021-07-04T10:00:00Z'))).toBe('2021-07-04T10:00:00Z')
  for (const other of [takeoutJson('1970-01-01T00:00:00Z'), Buffer.from('{"date": "2021-07-04"}')])
    expect(await timeOf(other)).toBe('')

  const olympusRaw = photo('dates/scan.tif')
  olympusRaw.write('IIRO')
  expect(await timeOf(olympusRaw)).toBe('2021-07-04T10:00:00')
  // A copy of the file supplies a directory of tags far behind the pixels.
  const scan = photo('dates/scan.tif')
  const tagsLast = Buffer.concat([scan, Buffer.alloc(5 * MIB + 8), scan.subarray(8)])
  tagsLast.writeUInt32LE(scan.length + 5 * MIB + scan.readUInt32LE(4), 4)
  const large = pictureOf(tagsLast)
  expect(await times.read('b', large.file)).toBe('2021-07-04T10:00:00')
  expect(large.readBytes).toBeLessThan(MIB)
  expect(await times.camera(pictureOf(photo('dates/padded.jpg')).file)).toBe('Acme Snap 3')
})

test('libvips cannot open files, and parses only the formats needed for thumbnails', async () => {
  ensureBuilt()
  const vips = await loadVips(join(DIST, 'decoders/libvips/vips-node.js'))
  onTestFinished(() => vips.shutdown())
  const image = vips.Image.newFromBuffer(photo('small.jpg'))
  const path = join(tempDir(), 'written.jpg')
  expect(() => image.jpegsave(path)).toThrow()
  expect(fs.existsSync(path)).toBe(false)
  const tiff = image.tiffsaveBuffer()
  expect(() => vips.Image.newFromBuffer(tiff)).toThrow()
})

test('a restricted user gets previews and times only for their own files, even if others are cached', async () => {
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
