/**
 * Entry point of the decoder process, which is built to `dist/decoder.js`. The libraries that parse
 * untrusted files are written in JavaScript or compiled to WebAssembly, so any memory corruption is
 * confined to their own memory.
 */
import { once } from 'node:events'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { DpsError } from '../../../base/index.js'
import type { ByteRange } from '../../http/ranges.js'
import type { Capture, DecoderJob, DecoderRequest, DecoderResponse } from '../decoder-protocol.js'
import { loadContainerReader } from './container.js'
import { loadRenderer } from './render.js'
import { loadTagReader, takeoutCaptureOf } from './tags.js'

/** The maximum memory of each WebAssembly module: 512 MiB, in pages of 64 KiB. */
const WASM_PAGES_MAX = 8192

declare const WebAssembly: { RuntimeError: ErrorConstructor }

const send = (response: DecoderResponse) => process.send?.(response)
const encode = (capture: Capture) => Buffer.from(JSON.stringify(capture))

async function read(range: ByteRange): Promise<Uint8Array> {
  send({ type: 'read', range })
  const [{ bytes }] = await once(process, 'message')
  return bytes
}

/** Loads the libraries that a job needs, and returns a function that runs the job. */
async function prepare(job: DecoderJob, timeout: number): Promise<() => Promise<Uint8Array>> {
  switch (job.type) {
    case 'tags': {
      const readTags = loadTagReader(job)
      return withTimeout(() => encode(readTags()), timeout)
    }
    case 'takeout':
      return withTimeout(() => encode(takeoutCaptureOf(job.bytes)), timeout)
    case 'container': {
      const captureOf = await loadContainerReader(job.mediainfo)
      // MediaInfo returns an empty result for a corrupt file, so an error means that the library
      // itself has failed.
      return () => captureOf({ ...job, read }).then(encode, exit)
    }
    case 'thumbnail':
      return withTimeout(await loadRenderer(job), timeout)
  }
}

/**
 * Wraps synchronous work in a timeout, using `vm` because nothing else can interrupt synchronous
 * code. The node enforces the time limit too, but it may be killed in the meantime.
 */
function withTimeout(work: () => Uint8Array, timeout: number): () => Promise<Uint8Array> {
  return async () => runInNewContext('work()', { work }, { timeout })
}

async function handle(request: DecoderRequest): Promise<void> {
  if (request.type !== 'job') return
  const work = await prepare(request.job, request.timeoutMs)
  const bytes = await work().catch((error) => {
    // After a trap or an interruption, the library's state is undefined. Any other error indicates
    // a corrupt file.
    if (error instanceof WebAssembly.RuntimeError || error?.code === 'ERR_SCRIPT_EXECUTION_TIMEOUT')
      throw error
    return new Uint8Array()
  })
  send({ type: 'result', bytes, residentBytes: process.memoryUsage.rss() })
}

/** Kills this process immediately. `process.exit` would wait for the libvips threads. */
function exit(): never {
  process.kill(process.pid, 'SIGKILL')
  throw new DpsError('INTERNAL', 'the process was not killed')
}

setFlagsFromString(`--wasm-max-mem-pages=${WASM_PAGES_MAX}`)
process.on('message', (request: DecoderRequest) => handle(request).catch(exit))
process.on('disconnect', exit)
