/** Pictures and videos for tests. `test/fixtures/photos/make.py` describes them. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'

export function hasFfmpeg(): boolean {
  const isThere = spawnSync('ffmpeg', ['-version']).status === 0
  if (!isThere) console.log('notice: some tests of photos are skipped, because ffmpeg is missing')
  return isThere
}

export const photo = (name: string) =>
  readFileSync(new URL(`../fixtures/photos/${name}`, import.meta.url))

/** @param time as EXIF writes it: `2019:03:02 00:10:00` */
export function jpegTakenAt(time: string): Buffer {
  const bytes = photo('small.jpg')
  bytes.write(time, bytes.indexOf('2019:03:02'))
  return bytes
}
