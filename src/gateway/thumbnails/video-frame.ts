/**
 * Extracts the first frame of a video with the ffmpeg installed on this machine. The video may be
 * malicious; see SECURITY.md.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { DpsError } from '../../base/index.js'
import type { Demuxer, MediaFile } from './media-file.js'
import { VideoSource } from './video-source.js'

/**
 * The allowed codecs, which cover what phones and cameras record. ffmpeg has hundreds of others,
 * which get little security review.
 */
const CODECS = 'h264,hevc,vp8,vp9,libdav1d,mpeg4,h263,mjpeg,prores'
const PIXELS_MAX = 8192 * 4352
const JPEG_BYTES_MAX = 4_000_000

export interface FrameJob {
  /** Path of the ffmpeg executable. */
  ffmpeg: string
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
    `-protocol_whitelist http,tcp -codec_whitelist ${CODECS} -max_pixels ${PIXELS_MAX}`,
    '-threads 1 -i http://127.0.0.1:1/video',
    `-map 0:V:0 -frames:v 1 -vf ${scale} -threads 1 -pix_fmt yuvj420p -q:v 5 -f mjpeg pipe:1`,
  ].flatMap((line) => line.split(' '))
  if (process.platform !== 'linux') return [ffmpeg, ...args]
  // The CPU time limit still applies if the node is killed. Core dumps are disabled because they
  // would contain the video.
  const limits = [
    `-d ${Math.floor(memoryBytes / 1024)}`,
    `-t ${Math.ceil(timeoutMs / 1000)}`,
    '-c 0',
  ]
  const script = `${limits.map((limit) => `ulimit ${limit}; `).join('')}exec "$0" "$@"`
  return ['/bin/sh', '-c', script, ffmpeg, ...args]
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
  const source = new VideoSource(job.file)
  const proxy = await source.listen()
  try {
    const [program, ...args] = commandOf(job)
    const { stdout } = await promisify(execFile)(program!, args, {
      // The node's own environment is not inherited, because it may contain secrets.
      env: { http_proxy: proxy },
      encoding: 'buffer',
      maxBuffer: JPEG_BYTES_MAX,
      timeout: job.timeoutMs,
      killSignal: 'SIGKILL',
      windowsHide: true,
      signal,
    })
    if (stdout.length === 0) throw new DpsError('INVALID_ARGUMENT', 'ffmpeg found no frame')
    return stdout
  } catch (cause) {
    signal.throwIfAborted()
    const hasStarted = (cause as NodeJS.ErrnoException).syscall === undefined
    if (hasStarted && !source.hasUnfinishedReads) return new Uint8Array()
    throw new DpsError('UNAVAILABLE', 'the video cannot be read right now', { cause })
  } finally {
    source.close()
  }
}
