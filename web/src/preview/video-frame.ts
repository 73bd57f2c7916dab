/** Thumbnails of videos for which the node has none. The browser reads only the parts that it needs for one frame. */

const SIDE = 480
const TIMEOUT_MS = 15_000
/** Safari shows no frame before it has sought. */
const AT_SECONDS = 0.01
const KEPT_MAX = 300

/** By the address of the video, the oldest first. */
const frames = new Map<string, string>()
/** One video at a time: phones have few decoders, and browsers open few connections. */
let queue: Promise<unknown> = Promise.resolve()

export const knownFrame = (url: string): string | undefined => frames.get(url)

/** Resolves when {@link knownFrame} has the frame. Rejects if this browser can't play the video. */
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
    if (video.videoWidth === 0) throw new Error('This browser can only play the sound.')
    const scale = Math.min(1, SIDE / Math.max(video.videoWidth, video.videoHeight))
    const canvas = document.createElement('canvas')
    canvas.width = Math.ceil(video.videoWidth * scale)
    canvas.height = Math.ceil(video.videoHeight * scale)
    canvas.getContext('2d')!.drawImage(video, 0, 0, canvas.width, canvas.height)
    return canvas.toDataURL('image/jpeg', 0.72)
  } finally {
    // Frees the decoder and the connection.
    video.removeAttribute('src')
    video.load()
  }
}
