/** Adds to photos and videos the time at which they were taken. */
import { useEffect, useMemo, useRef, useState } from 'react'
import type { Entry } from '../api/drive'
import { captureTimes } from '../api/pictures'
import { isPhotoOrVideo } from '../preview/kinds'

/** Time zones differ by up to 26 hours. A time further in the future comes from a wrong clock. */
const AHEAD_MS_MAX = 26 * 3_600_000
/** The longest time for which photos of a folder that has just opened are hidden, because their days are not known yet. */
const HIDDEN_MS_MAX = 5_000
/** Tiles must not change their places all the time. */
const SORT_EVERY_MS = 3_000
const RETRY_MS = 60_000

/** By CID. NaN: the file has no time. */
const known = new Map<string, number>()

const lacksTime = (entry: Entry) =>
  entry.cid !== '' && !known.has(entry.cid) && isPhotoOrVideo(entry)

interface Source {
  /** The folder whose listing the entries are. Undefined for other lists, such as search results. */
  folder: string | undefined
  /** False while more entries are arriving. */
  isComplete: boolean
  /** Whether the entries are shown by day. */
  isWanted: boolean
}

/**
 * Returns the entries with their `takenAt`. When a folder opens, photos appear only once their time is known, so that they
 * don't jump. If that takes long, they appear under the time of their file, and are sorted again as times arrive.
 */
export function useCaptureTimes(
  entries: readonly Entry[],
  { folder, isComplete, isWanted }: Source,
): readonly Entry[] {
  const [knownCount, setKnownCount] = useState(known.size)
  /** The folder whose photos are all shown. */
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
  // A new listing doesn't restart a running request, because a folder may change faster than its times arrive.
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
      // The top of the grid comes first.
      unknown.sort((a, b) => b.changedAt - a.changedAt)
      const sorting = setInterval(() => setKnownCount(known.size), SORT_EVERY_MS)
      try {
        for await (const times of captureTimes(unknown, { folder, signal: reading.signal })) {
          // A time without a zone is parsed as local time, so the day is the same as on the camera.
          for (const [cid, time] of Object.entries(times)) known.set(cid, Date.parse(time))
        }
      } catch {
        // Until the next attempt, the remaining photos stay at the time of their file.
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
    const limit = Date.now() + AHEAD_MS_MAX
    const shown = isOpening ? entries.filter((entry) => !lacksTime(entry)) : entries
    return shown.map((entry) => {
      const takenAt = known.get(entry.cid) ?? Number.NaN
      return takenAt <= limit ? { ...entry, takenAt } : entry
    })
  }, [entries, isWanted, isOpening, knownCount])
}
