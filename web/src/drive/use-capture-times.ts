/** Adds to photos and videos the time at which they were taken. */
import { useEffect, useMemo, useState } from 'react'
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
  useEffect(() => {
    if (!isComplete) return
    if (!entries.some(lacksTime)) return setRevealed(folder)
    if (!isWanted) return
    const reading = new AbortController()
    let retry: number | undefined
    const read = async () => {
      const unknown = entries.filter(lacksTime)
      if (unknown.length === 0) return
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
      clearInterval(sorting)
      setKnownCount(known.size)
      if (reading.signal.aborted) return
      setRevealed(folder)
      retry = window.setTimeout(read, RETRY_MS)
    }
    void read()
    return () => {
      reading.abort()
      clearTimeout(retry)
    }
  }, [entries, folder, isComplete, isWanted])
  const isOpening = folder !== undefined && folder !== revealed
  // biome-ignore lint/correctness/useExhaustiveDependencies: `knownCount` stands for `known`
  return useMemo(() => {
    if (!isWanted) return entries
    const latest = Date.now() + AHEAD_MS_MAX
    const shown = isOpening ? entries.filter((entry) => !lacksTime(entry)) : entries
    return shown.map((entry) => {
      const takenAt = known.get(entry.cid) ?? Number.NaN
      return takenAt <= latest ? { ...entry, takenAt } : entry
    })
  }, [entries, isWanted, isOpening, knownCount])
}
