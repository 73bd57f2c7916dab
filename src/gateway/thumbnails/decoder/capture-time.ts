/**
 * Reads the time at which a picture or video was taken. The result is what the camera's clock showed, like
 * `2024-07-14T23:30:00`. The time zone is left out on purpose: an evening abroad must stay on its day, wherever the
 * picture is viewed. Many videos only record UTC, and their times end with `Z`. The result is '' if the time is unknown.
 */
import readExif from 'exif-reader'
import loadMediaInfo, { type GeneralTrack, type MediaInfo } from 'mediainfo.js'
import type { ByteRange } from '../../http/ranges.js'

/** Cameras write zeros for an unknown time, which arrive here as 1899. */
const YEAR_MIN = 1900
/** Clocks that nobody has set begin at these times. Real photos of New Year 2000 are spared. */
const UNSET_CLOCK = /^(1904-01-01|1969-12-31|1970-01-01|1980-01-01|2000-01-01T00:00:00)/
/** Enough for the index of a video of two hours. MediaInfo would read some containers to their end. */
const READ_BYTES_MAX = 8 * 2 ** 20

/** Formats a date whose UTC fields are those of the clock. Returns '' if it is implausible. */
function clockText(date: unknown): string {
  const year = date instanceof Date ? date.getUTCFullYear() : 0
  if (!(year >= YEAR_MIN && year <= 9999)) return ''
  const time = (date as Date).toISOString().slice(0, 19)
  return UNSET_CLOCK.test(time) ? '' : time
}

/** Reads an EXIF block (Exif 2.32, CIPA DC-008), which begins with a TIFF header. */
export function exifTimeOf(block: Uint8Array): string {
  const { Photo } = readExif(Buffer.from(block))
  // Not `DateTime`, which editors change.
  return clockText(Photo?.DateTimeOriginal) || clockText(Photo?.DateTimeDigitized)
}

interface Container {
  sizeBytes: number
  isVideo: boolean
  read(range: ByteRange): Promise<Uint8Array>
}

let loading: Promise<MediaInfo> | undefined

/**
 * Returns a function that reads the time of a video or a HEIF picture, wherever in the file its metadata is.
 *
 * @param path of MediaInfo's WebAssembly module
 */
export async function loadContainerReader(
  path: string,
): Promise<(file: Container) => Promise<string>> {
  loading ??= loadMediaInfo({ locateFile: () => path })
  const mediaInfo = await loading
  return (file) => containerTimeOf(mediaInfo, file)
}

async function containerTimeOf(
  mediaInfo: MediaInfo,
  { sizeBytes, isVideo, read }: Container,
): Promise<string> {
  let readBytes = 0
  let lastOffset = 0
  const { media } = await mediaInfo.analyzeData(sizeBytes, (length, offset) => {
    // After an index at the end of a video, MediaInfo returns to the frames, which don't matter here.
    const isDone = readBytes >= READ_BYTES_MAX || offset < (isVideo ? lastOffset : 0)
    readBytes += length
    lastOffset = offset
    return isDone ? new Uint8Array() : read({ offset, length })
  })
  const general = media?.track.find((track) => track['@type'] === 'General')
  if (general === undefined) return ''
  // QuickTime's `creationdate` and EXIF's `DateTimeOriginal` have the local time, and survive editing.
  const recorded = timeOf(general.Recorded_Date) || timeOf(general.Mastered_Date)
  return recorded || (isVideo ? creationTimeOf(general) : '')
}

/** The time in the header of the container, which is UTC. Samsung's phones add their offset. */
function creationTimeOf({ Encoded_Date, extra }: GeneralTrack): string {
  const time = timeOf(Encoded_Date)
  const offset = /^([+-]\d\d):?(\d\d)$/.exec(`${extra?.com_samsung_android_utc_offset}`)
  if (offset === null || !time.endsWith('Z')) return time
  const offsetMs = -Date.parse(`1970-01-01T00:00:00${offset[1]}:${offset[2]}`)
  return clockText(new Date(Date.parse(time) + offsetMs)) || time
}

/** Converts a date of MediaInfo, like `2024-07-14 23:30:00.123-07:00` or `2024-07-15 06:30:00 UTC`. */
function timeOf(text = ''): string {
  const [, day, clock, utc] =
    /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)[.\d]*( UTC|Z)?/.exec(text) ?? []
  const time = day === undefined ? '' : clockText(new Date(`${day}T${clock}Z`))
  return time && utc ? `${time}Z` : time
}
