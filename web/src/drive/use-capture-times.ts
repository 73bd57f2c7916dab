/** Loads the capture times of photos and videos. */
import { useEffect, useMemo, useRef, useState } from 'react'
import { captureTimeOf, datedCompanions, isMediaName } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'
import { captureTimes } from '../api/pictures'
import { isMedia } from '../preview/kinds'
import { filesOf, withCompanions } from '../state/items'

/**
 * Maximum time for which the photos in a newly opened folder stay hidden while their capture times
 * load.
 */
const HIDDEN_MS_MAX = 5_000
/**
 * Interval, in milliseconds, at which the grid is re-sorted while capture times are loading, so
 * that tiles don't move constantly.
 */
const SORT_EVERY_MS = 3_000
const RETRY_MS = 60_000

/** Cache of capture times, keyed by CID. '' means that the file has no capture time. */
const known = new Map<string, string>()

const isUnknown = ({ cid }: Entry) => cid !== '' && !known.has(cid)

const recorded = ({ cid }: Entry) => known.get(cid)

const mediaCompanions = ({ companions = [] }: Entry) =>
  companions.filter(({ name }) => isMediaName(name))

/** Checks whether an item has several photos or videos, which their capture times may separate. */
export const mayBeSeveralShots = (entry: Entry) => mediaCompanions(entry).length > 0

/**
 * Returns the companions whose times are still needed: to compare them with the photo's time, or to
 * date a photo that has none.
 */
const neededCompanions = (entry: Entry) =>
  (recorded(entry) ? mediaCompanions(entry) : datedCompanions(entry.companions ?? [])).filter(
    isUnknown,
  )

const lacksTime = (entry: Entry) =>
  isMedia(entry) && (isUnknown(entry) || neededCompanions(entry).length > 0)

async function remember(batches: ReturnType<typeof captureTimes>): Promise<void> {
  for await (const times of batches) {
    for (const [cid, time] of Object.entries(times)) known.set(cid, time)
  }
}

interface Source {
  /**
   * The folder that the entries were listed from. Undefined for other lists, such as search
   * results.
   */
  folder: string | undefined
  /** False while more entries are still loading. */
  isComplete: boolean
  /** Whether capture times are needed, to sort entries by day or to verify their companions. */
  isWanted: boolean
}

/**
 * Returns the entries with `takenAt` filled in, and without companions that were taken on another
 * occasion, which become entries of their own. When a folder opens, each photo stays hidden until
 * its capture time is known, so that tiles don't jump. If that takes too long, photos appear under
 * their modification time and are re-sorted as capture times arrive.
 */
export function useCaptureTimes(
  entries: readonly Entry[],
  { folder, isComplete, isWanted }: Source,
): readonly Entry[] {
  const [knownCount, setKnownCount] = useState(known.size)
  /** The folder whose photos are shown even if their capture times are still loading. */
  const [revealed, setRevealed] = useState<string>()
  // biome-ignore lint/correctness/useExhaustiveDependencies: the limit applies to the listing, and again to the times
  useEffect(() => {
    if (!isWanted) return
    const timer = setTimeout(() => {
      setKnownCount(known.size)
      setRevealed(folder)
    }, HIDDEN_MS_MAX)
    return () => clearTimeout(timer)
  }, [folder, isComplete, isWanted])
  const latest = useRef(entries)
  const wake = useRef<() => void>(undefined)
  // A new listing doesn't restart a running request, because a folder may change faster than its
  // times load.
  useEffect(() => {
    if (!isComplete || !isWanted) return
    const reading = new AbortController()
    let retry: number | undefined
    let isReading = false
    const read = async () => {
      const listed = latest.current
      const unknown = listed.filter(lacksTime)
      if (isReading || unknown.length === 0) return
      clearTimeout(retry)
      isReading = true
      // Request the newest photos first, because they are at the top of the grid.
      unknown.sort((a, b) => b.changedAt - a.changedAt)
      const sorting = setInterval(() => setKnownCount(known.size), SORT_EVERY_MS)
      try {
        const { signal } = reading
        await remember(captureTimes(unknown.filter(isUnknown), { folder, signal }))
        const companions = unknown.flatMap(neededCompanions)
        await remember(captureTimes(companions, { folder: undefined, signal }))
      } catch {
        // The remaining photos keep their modification times until the next retry.
      }
      isReading = false
      clearInterval(sorting)
      setKnownCount(known.size)
      if (reading.signal.aborted) return
      setRevealed(folder)
      retry = window.setTimeout(read, latest.current === listed ? RETRY_MS : 0)
    }
    wake.current = () => void read()
    return () => {
      wake.current = undefined
      reading.abort()
      clearTimeout(retry)
    }
  }, [folder, isComplete, isWanted])
  // biome-ignore lint/correctness/useExhaustiveDependencies: it must also run after the effect above
  useEffect(() => {
    latest.current = entries
    if (isComplete && !entries.some(lacksTime)) setRevealed(folder)
    else wake.current?.()
  }, [entries, folder, isComplete, isWanted])
  const isOpening = folder !== undefined && folder !== revealed
  // biome-ignore lint/correctness/useExhaustiveDependencies: `knownCount` stands for `known`
  return useMemo(() => {
    if (!isWanted) return entries
    const nowMs = Date.now()
    const shown = isOpening ? entries.filter((entry) => !lacksTime(entry)) : entries
    const items = shown.some(mayBeSeveralShots) ? withCompanions(filesOf(shown), recorded) : shown
    return items.map((entry) => {
      if (!isMedia(entry)) return entry
      const item = { main: entry, companions: entry.companions ?? [] }
      const time = captureTimeOf(item, recorded, nowMs)
      // A time without a zone is parsed as local time, so the day matches the camera's.
      return time === '' ? entry : { ...entry, takenAt: Date.parse(time) }
    })
  }, [entries, isWanted, isOpening, knownCount])
}
