/**
 * Extracts the first frame of a video with the ffmpeg installed on this machine. The video may be
 * malicious, so ffmpeg gets nothing but a pipe; `ffmpeg.ts` provides the sandbox.
 */
import { execFile } from 'node:child_process'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { DpsError } from '../../base/index.js'
import type { Demuxer, MediaFile } from './media-file.js'
import { streamableVideo } from './video-source.js'

/**
 * The allowed codecs, which cover what phones and cameras record. ffmpeg has hundreds of others,
 * which get little security review.
 */
const CODECS = 'h264,hevc,vp8,vp9,libdav1d,mpeg4,h263,mjpeg,prores'
const PIXELS_MAX = 8192 * 4352
const JPEG_BYTES_MAX = 4_000_000

export interface FrameJob {
  /** The start of the command line, up to and including the ffmpeg executable. */
  ffmpeg: readonly string[]
  file: MediaFile
  demuxer: Demuxer
  side: number
  memoryBytes: number
  timeoutMs: number
}

function commandOf({ ffmpeg, demuxer, side, memoryBytes, timeoutMs }: FrameJob): string[] {
  const scale = `scale='min(${side},iw)':'min(${side},ih)':force_original_aspect_ratio=decrease`
  const args = [
    `-nostdin -loglevel quiet -max_alloc ${Math.floor(memoryBytes)} -filter_threads 1`,
    // The format is fixed rather than probed, so ffmpeg never reads a playlist. A `mov` file could
    // otherwise reference other files.
    `-f ${demuxer} -format_whitelist ${demuxer}${demuxer === 'mov' ? ' -enable_drefs 0' : ''}`,
    `-protocol_whitelist pipe -codec_whitelist ${CODECS} -max_pixels ${PIXELS_MAX}`,
    '-threads 1 -i pipe:0',
    `-map 0:V:0 -frames:v 1 -vf ${scale} -threads 1 -pix_fmt yuvj420p -q:v 5 -f mjpeg pipe:1`,
  ].flatMap((line) => line.split(' '))
  if (process.platform !== 'linux') return [...ffmpeg, ...args]
  // The CPU time limit still applies if the node is killed. Core dumps are disabled because they
  // would contain the video.
  const limits = [
    `-d ${Math.floor(memoryBytes / 1024)}`,
    `-t ${Math.ceil(timeoutMs / 1000)}`,
    '-c 0',
  ]
  const script = `${limits.map((limit) => `ulimit ${limit}; `).join('')}exec "$0" "$@"`
  return ['/bin/sh', '-c', script, ...ffmpeg, ...args]
}

/**
 * Runs ffmpeg to render the first frame of a video.
 * @returns a JPEG, or an empty array if the video is corrupt or needs too much time or memory
 * @throws UNAVAILABLE if the video can't be read right now, or ffmpeg can't be started
 */
export async function videoFrame(
  job: FrameJob,
  { signal }: { signal: AbortSignal },
): Promise<Uint8Array> {
  const reading = new AbortController()
  // While a read is pending or after one has failed, a timeout or an early end is not the video's fault.
  let hasUnfinishedRead = true
  let readFailure: unknown
  async function* input() {
    try {
      for await (const piece of streamableVideo(job.file, job.demuxer, {
        signal: reading.signal,
      })) {
        hasUnfinishedRead = false
        yield piece
        hasUnfinishedRead = true
      }
      hasUnfinishedRead = false
    } catch (error) {
      if (hasUnfinishedRead) readFailure = error
    }
  }
  try {
    const [program, ...args] = commandOf(job)
    const running = promisify(execFile)(program!, args, {
      // The node's own environment is not inherited, because it may contain secrets.
      env: {},
      encoding: 'buffer',
      maxBuffer: JPEG_BYTES_MAX,
      timeout: job.timeoutMs,
      killSignal: 'SIGKILL',
      windowsHide: true,
      signal,
    })
    // The pipe usually breaks because ffmpeg has its frame.
    pipeline(input(), running.child.stdin!).catch(() => {})
    const { stdout } = await running
    // ffmpeg would render a frame that was cut short, and the cache would keep it.
    if (readFailure !== undefined) throw readFailure
    if (stdout.length === 0) throw new DpsError('INVALID_ARGUMENT', 'ffmpeg found no frame')
    return stdout
  } catch (cause) {
    signal.throwIfAborted()
    const hasStarted = (cause as NodeJS.ErrnoException).syscall === undefined
    if (hasStarted && !hasUnfinishedRead) return new Uint8Array()
    throw new DpsError('UNAVAILABLE', 'the video cannot be read right now', { cause })
  } finally {
    reading.abort()
  }
}
