/**
 * Generates video thumbnails in the browser when the node can't. The browser downloads only the
 * parts of the video that it needs for one frame.
 */

const SIDE = 480
const TIMEOUT_MS = 15_000
/**
 * Playback position, in seconds, of the frame to capture. It is above zero because Safari renders
 * no frame until after a seek.
 */
const AT_SECONDS = 0.01
const KEPT_MAX = 300

/** Cache of captured frames as data URLs, keyed by video URL, oldest first. */
const frames = new Map<string, string>()
/**
 * Queue that processes one video at a time, because phones have few decoders and browsers limit
 * connections.
 */
let queue: Promise<unknown> = Promise.resolve()

/**
 * Returns the cached thumbnail of a video as a data URL, or undefined if none has been captured.
 */
export const knownFrame = (url: string): string | undefined => frames.get(url)

/**
 * Captures a video's first frame and caches it for {@link knownFrame}. Rejects if this browser
 * can't play the video.
 */
export function makeFrame(url: string, signal: AbortSignal): Promise<void> {
  const making = queue.then(async () => {
    signal.throwIfAborted()
    if (!frames.has(url)) frames.set(url, await firstFrame(url, signal))
    if (frames.size > KEPT_MAX) frames.delete(frames.keys().next().value!)
  })
  queue = making.catch(() => {})
  return making
}

async function firstFrame(url: string, signal: AbortSignal): Promise<string> {
  const video = document.createElement('video')
  try {
    await new Promise((resolve, reject) => {
      setTimeout(reject, TIMEOUT_MS)
      signal.addEventListener('abort', reject)
      video.onerror = reject
      video.onseeked = resolve
      video.onloadedmetadata = () => {
        video.currentTime = AT_SECONDS
      }
      Object.assign(video, { muted: true, playsInline: true, preload: 'metadata', src: url })
    })
    if (video.videoWidth === 0)
      throw new Error('This browser can play only the audio of this video.')
    const scale = Math.min(1, SIDE / Math.max(video.videoWidth, video.videoHeight))
    const canvas = document.createElement('canvas')
    canvas.width = Math.ceil(video.videoWidth * scale)
    canvas.height = Math.ceil(video.videoHeight * scale)
    canvas.getContext('2d')!.drawImage(video, 0, 0, canvas.width, canvas.height)
    return canvas.toDataURL('image/jpeg', 0.72)
  } finally {
    // Release the decoder and the connection.
    video.removeAttribute('src')
    video.load()
  }
}
