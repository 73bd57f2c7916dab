import { useEffect, useReducer } from 'react'
import { type Entry, viewUrl } from '../api/drive'
import { arriving } from '../state/actions'
import { useStore } from '../state/store'
import { previewOf, thumbnailOf } from './kinds'
import { knownFrame, makeFrame } from './video-frame'

/** Addresses that gave no picture, with the time of the attempt. */
const broken = new Map<string, number>()
/** Perhaps the node with the picture is there again. */
const RETRY_MS = 60_000

const isBroken = (url: string) => Date.now() - (broken.get(url) ?? 0) < RETRY_MS

/** A `ref` for images. Browsers go on loading a removed one, and the visible ones would wait until the node has made it. */
export function cancelWhenRemoved(image: HTMLImageElement): () => void {
  return () => queueMicrotask(() => image.isConnected || image.removeAttribute('src'))
}

/** @returns the properties of an image with the thumbnail; undefined if the entry has none */
export function useThumbnail(entry: Entry) {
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
