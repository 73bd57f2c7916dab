/** Pictures and videos for tests. The scripts in `test/fixtures/photos/` describe them. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'

export function hasFfmpeg(): boolean {
  const isThere =
    spawnSync('bwrap', '--unshare-all --ro-bind / / ffmpeg -version'.split(' ')).status === 0
  if (!isThere)
    console.log(
      'notice: some tests of photos are skipped, because ffmpeg or its sandbox is missing',
    )
  return isThere
}

export const photo = (name: string) =>
  readFileSync(new URL(`../fixtures/photos/${name}`, import.meta.url))

/**
 * A HEIC as Samsung writes it: the picture, its EXIF block, and a video. The block is far from both
 * ends.
 */
export function motionPhoto(): Buffer {
  const video = Buffer.alloc(400_000)
  video.write('mpvd', video.writeUInt32BE(video.length))
  photo('turned.mp4').copy(video, 8)
  return Buffer.concat([photo('phones/late-exif.heic'), video])
}

/** @param time as EXIF writes it: `2019:03:02 00:10:00` */
export function jpegTakenAt(time: string): Buffer {
  const bytes = photo('small.jpg')
  bytes.write(time, bytes.indexOf('2019:03:02'))
  return bytes
}

/** The JSON that Google Takeout puts next to a photo. */
export function takeoutJson(time: string): Buffer {
  const timestamp = `${Date.parse(time) / 1000}`
  return Buffer.from(JSON.stringify({ title: 'photo', photoTakenTime: { timestamp } }))
}
