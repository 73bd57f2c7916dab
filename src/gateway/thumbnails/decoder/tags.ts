/** Reads the capture time and camera of an image or sidecar from its EXIF, XMP or IPTC tags. */
import { createRequire } from 'node:module'
import { DOMParser, onErrorStopParsing } from '@xmldom/xmldom'
import type * as ExifReader from 'exifreader'
import type { Capture, TagsJob } from '../decoder-protocol.js'
import { cameraOf, clockText, timeOf } from './capture-time.js'

/**
 * Byte patterns that mark an EXIF block. It starts with a TIFF header in every format, so a search
 * also finds it in formats that ExifReader doesn't know, and in a file of which parts are missing.
 */
const EXIF_SIGNATURES = ['Exif\0\0II*\0', 'Exif\0\0MM\0*', 'II*\0\x08\0\0\0', 'MM\0*\0\0\0\x08']
/** Matches TIFF files, and the RAW files of Olympus and Panasonic, which differ only in bytes 2-3. */
const TIFF = /^(II(\*\0|R[OS]|U\0)|MM(\0\*|OR))/
/** Maximum size of a TIFF file whose end is considered. Its offsets have 32 bits. */
const TIFF_BYTES_MAX = 2 ** 31 - 1

const bufferOf = (bytes: Uint8Array) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/** Returns the first EXIF block in the data. Later blocks belong to embedded images. */
function exifBlockIn(bytes: Buffer): Buffer | undefined {
  const starts = EXIF_SIGNATURES.flatMap((signature) => {
    const found = bytes.indexOf(signature, 1, 'latin1')
    return found === -1 ? [] : found + signature.search(/II|MM/)
  })
  return starts.length === 0 ? undefined : bytes.subarray(Math.min(...starts))
}

/** Returns the first XMP packet in the data, with the header by which ExifReader recognises it. */
function xmpPacketIn(bytes: Buffer): Buffer | undefined {
  const start = bytes.indexOf('<x:xmpmeta')
  const end = start === -1 ? -1 : bytes.indexOf('</x:xmpmeta>', start)
  if (end === -1) return undefined
  const packet = bytes.toString('utf8', start, end)
  return Buffer.from(`<?xpacket begin="" ?>${packet}</x:xmpmeta><?xpacket end="w"?>`)
}

/**
 * Returns a TIFF file with zeros between its two ends, because scanners and editors put the tags
 * after the pixels. The zeros take no memory as long as nothing writes to them.
 */
function tiffOf({ head, tail, sizeBytes }: TagsJob): Buffer {
  const hasTail = tail !== undefined && sizeBytes <= TIFF_BYTES_MAX
  const tiff = Buffer.alloc(hasTail ? sizeBytes : head.length)
  if (hasTail) tiff.set(tail, sizeBytes - tail.length)
  tiff.set(head)
  tiff.write(tiff.toString('latin1', 0, 1) === 'I' ? '*\0' : '\0*', 2, 'latin1')
  return tiff
}

/** Yields the parts of a file that may contain its tags, the most reliable one first. */
function* partsOf(job: TagsJob): Generator<Buffer | undefined> {
  const head = bufferOf(job.head)
  if (TIFF.test(head.toString('latin1', 0, 4))) yield tiffOf(job)
  else if (job.tail === undefined) yield head
  const end = bufferOf(job.tail ?? head)
  yield exifBlockIn(end)
  yield xmpPacketIn(end)
}

function captureOf({ exif, xmp, iptc }: ExifReader.ExpandedTags): Capture {
  // EXIF's `DateTime` and XMP's `ModifyDate` are not used, because image editors change them.
  const dates = [
    exif?.DateTimeOriginal,
    xmp?.DateTimeOriginal,
    exif?.DateTimeDigitized,
    xmp?.DateCreated,
    xmp?.CreateDate,
    xmp?.DateTimeDigitized,
    iptc?.['Date Created'],
  ]
  const [make, model] = [exif?.Make ?? xmp?.Make, exif?.Model ?? xmp?.Model]
  // ExifReader splits a text at its zero bytes, and joins the pieces in the description.
  const textOf = (tag?: { value: unknown }) => [tag?.value].flat()[0]
  return {
    time: dates.map((tag) => timeOf(tag?.description)).find(Boolean) ?? '',
    camera: cameraOf(textOf(make), textOf(model)),
  }
}

/** Loads ExifReader, and returns a function that runs the job. */
export function loadTagReader(job: TagsJob): () => Capture {
  const { load }: typeof ExifReader = createRequire(job.exifreader)(job.exifreader)
  return () => {
    const found = { time: '', camera: '' }
    for (const part of partsOf(job)) {
      if (part === undefined) continue
      try {
        const domParser = new DOMParser({ onError: onErrorStopParsing })
        const { time, camera } = captureOf(load(part, { expanded: true, domParser }))
        found.camera ||= camera
        if (time !== '') return { ...found, time }
      } catch {
        // This part is corrupt or has an unknown format, but the next one may be readable.
      }
    }
    return found
  }
}

/** Returns the capture time in a JSON file from Google Takeout, which is in UTC. */
export function takeoutCaptureOf(bytes: Uint8Array): Capture {
  const seconds = Number(JSON.parse(bufferOf(bytes).toString()).photoTakenTime?.timestamp)
  const time = clockText(new Date(seconds * 1000))
  return { time: time && `${time}Z`, camera: '' }
}
