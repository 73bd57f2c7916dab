import { useEffect, useReducer } from 'react'
import { type Entry, viewUrl } from '../api/drive'
import { arriving } from '../state/actions'
import { useStore } from '../state/store'
import { pictureOf, previewOf, thumbnailOf } from './kinds'
import { knownFrame, makeFrame } from './video-frame'

/** Thumbnail URLs that failed to load, with the time of the failure. */
const broken = new Map<string, number>()
/**
 * Delay, in milliseconds, before retrying a failed thumbnail. The node that stores the file may be
 * back online by then.
 */
const RETRY_MS = 60_000

const isBroken = (url: string) => Date.now() - (broken.get(url) ?? 0) < RETRY_MS

/**
 * A `ref` callback that cancels an image's download when the element is removed. Browsers would
 * otherwise keep loading it, and visible images would have to wait while the node generates it.
 */
export function cancelWhenRemoved(image: HTMLImageElement): () => void {
  return () => queueMicrotask(() => image.isConnected || image.removeAttribute('src'))
}

/** Returns the `<img>` props for an entry's thumbnail, or undefined if it has none. */
export function useThumbnail(item: Entry) {
  const entry = pictureOf(item)
  const [, render] = useReducer((count: number) => count + 1, 0)
  const isThere = !useStore(arriving).has(entry.path)
  const original = viewUrl(entry)
  const src = isThere ? (knownFrame(original) ?? thumbnailOf(entry)) : undefined
  const needsFrame = src !== undefined && isBroken(src) && previewOf(entry) === 'video'
  useEffect(() => {
    if (!needsFrame || isBroken(original)) return
    const making = new AbortController()
    const { signal } = making
    makeFrame(original, signal).then(
      render,
      () => signal.aborted || broken.set(original, Date.now()),
    )
    return () => making.abort()
  }, [needsFrame, original])
  if (src === undefined || isBroken(src)) return undefined
  const onError = () => {
    broken.set(src, Date.now())
    render()
  }
  return {
    src,
    onError,
    ref: cancelWhenRemoved,
    alt: '',
    draggable: false,
    loading: 'lazy',
    decoding: 'async',
  } as const
}
