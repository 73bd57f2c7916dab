/** Adds to photos the time at which they were taken. A folder is shown at once, and sorted again as times arrive. */
import { useEffect, useMemo, useState } from 'react'
import type { Entry } from '../api/drive'
import { captureTimes } from '../api/pictures'

const WITH_EXIF = /\.(jpe?g|hei[cf]|avif|png|webp)$/i
/** Time zones differ by up to 26 hours. A time further in the future comes from a wrong clock. */
const AHEAD_MS_MAX = 26 * 3_600_000
/** Tiles must not change their places all the time. */
const SORT_EVERY_MS = 3_000
const RETRY_MS = 60_000

/** By CID. NaN: the picture has no time. */
const known = new Map<string, number>()

export function useCaptureTimes(entries: readonly Entry[], isWanted: boolean): readonly Entry[] {
  const [knownCount, setKnownCount] = useState(known.size)
  useEffect(() => {
    if (!isWanted) return
    const reading = new AbortController()
    let retry: number | undefined
    const read = async () => {
      const unknown = entries.filter(
        ({ name, cid }) => cid !== '' && !known.has(cid) && WITH_EXIF.test(name),
      )
      if (unknown.length === 0) return
      // The top of the grid comes first.
      unknown.sort((a, b) => b.changedAt - a.changedAt)
      const sorting = setInterval(() => setKnownCount(known.size), SORT_EVERY_MS)
      try {
        for await (const times of captureTimes(unknown, reading.signal)) {
          // Parsed as local time, so the day is the same as on the camera.
          for (const [cid, time] of Object.entries(times)) known.set(cid, Date.parse(time))
        }
      } catch {
        // Until the next attempt, the remaining photos stay at the time of their file.
      }
      clearInterval(sorting)
      setKnownCount(known.size)
      if (!reading.signal.aborted) retry = window.setTimeout(read, RETRY_MS)
    }
    void read()
    return () => {
      reading.abort()
      clearTimeout(retry)
    }
  }, [entries, isWanted])
  return useMemo(() => {
    if (!isWanted || knownCount === 0) return entries
    const latest = Date.now() + AHEAD_MS_MAX
    return entries.map((entry) => {
      const takenAt = known.get(entry.cid) ?? Number.NaN
      return takenAt <= latest ? { ...entry, takenAt } : entry
    })
  }, [entries, isWanted, knownCount])
}
