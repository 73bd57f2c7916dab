/**
 * Reads pictures in a thread of its own. The build writes it to `dist/thumbnail-worker.js`. The decoders are
 * compiled to WebAssembly: a damaged picture can't reach anything outside their memory.
 */
import { parentPort } from 'node:worker_threads'
import jpegDecoder from '@jsquash/jpeg/codec/dec/mozjpeg_dec.wasm'
import jpegEncoder from '@jsquash/jpeg/codec/enc/mozjpeg_enc.wasm'
import decodeJpeg, { init as initJpegDecoder } from '@jsquash/jpeg/decode.js'
import encodeJpeg, { init as initJpegEncoder } from '@jsquash/jpeg/encode.js'
import pngDecoder from '@jsquash/png/codec/pkg/squoosh_png_bg.wasm'
import decodePng, { init as initPngDecoder } from '@jsquash/png/decode.js'
import webpDecoder from '@jsquash/webp/codec/dec/webp_dec.wasm'
import decodeWebp, { init as initWebpDecoder } from '@jsquash/webp/decode.js'
import type { Dimensions } from './dimensions.js'
import { captureTimeOf } from './exif.js'
import { HeicDecoder } from './heic.js'
import { fitInto, type Pixels } from './scale.js'
import { withMemoryLimit } from './wasm-limit.js'

/** Progressive JPEG takes much longer to encode. */
const ENCODING = { quality: 72, baseline: true, progressive: false }
/** Enough for the largest preview. */
const ENCODER_BYTES = 96 * 2 ** 20

type PictureJob = {
  bytes: Uint8Array<ArrayBuffer>
  side: number
  /** The limit of the decoder. Its first job sets it. */
  memoryBytes: number
} & ({ type: Dimensions['type'] } | { type: 'heic'; libheif: string })

/** The answer is a JPEG, or for `exif` the time as text. */
export type DecoderJob = PictureJob | { type: 'exif'; bytes: Uint8Array<ArrayBuffer> }

/** The types of these packages don't know that `init` accepts a compiled module. */
type Init = (module: object) => Promise<unknown>

/** The types of Node.js lack it. */
declare const WebAssembly: { Module: new (bytes: Uint8Array) => object }

/** Compiles a decoder when it is first needed. */
function lazy(init: unknown, bytes: Uint8Array<ArrayBuffer>) {
  let ready: Promise<unknown> | undefined
  return (memoryBytes: number) => {
    ready ??= (init as Init)(new WebAssembly.Module(withMemoryLimit(bytes, memoryBytes)))
    return ready
  }
}

const loadJpegDecoder = lazy(initJpegDecoder, jpegDecoder)
const loadJpegEncoder = lazy(initJpegEncoder, jpegEncoder)
const loadPngDecoder = lazy(initPngDecoder, pngDecoder)
const loadWebpDecoder = lazy(initWebpDecoder, webpDecoder)

let heic: HeicDecoder | undefined

async function decode(job: PictureJob): Promise<Pixels> {
  const { bytes, side, memoryBytes } = job
  switch (job.type) {
    case 'jpeg':
      await loadJpegDecoder(memoryBytes)
      // Turns the picture as the camera was held.
      return fitInto(
        side,
        (await decodeJpeg(bytes.buffer, { preserveOrientation: true })) as Pixels,
      )
    case 'png':
      await loadPngDecoder(memoryBytes)
      return fitInto(side, (await decodePng(bytes.buffer)) as Pixels)
    case 'webp':
      await loadWebpDecoder(memoryBytes)
      return fitInto(side, (await decodeWebp(bytes.buffer)) as Pixels)
    case 'heic':
      heic ??= new HeicDecoder(job.libheif, memoryBytes)
      return heic.decode(bytes, side)
  }
}

async function answer(job: DecoderJob): Promise<Uint8Array> {
  if (job.type === 'exif') return new TextEncoder().encode(captureTimeOf(job.bytes))
  const pixels = (await decode(job)) as Parameters<typeof encodeJpeg>[0]
  await loadJpegEncoder(ENCODER_BYTES)
  return new Uint8Array(await encodeJpeg(pixels, ENCODING))
}

// An error ends the thread.
parentPort?.on('message', async (job: DecoderJob) => parentPort?.postMessage(await answer(job)))
