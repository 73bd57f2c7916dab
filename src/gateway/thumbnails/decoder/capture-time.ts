/**
 * Reads the time at which a photo or video was taken. The result is the camera's local time, such
 * as `2024-07-14T23:30:00`. The time zone is omitted on purpose, so that an evening abroad stays on
 * the same day wherever the photo is viewed. Many videos only record UTC, in which case the time
 * ends with `Z`. The result is '' if the time is unknown.
 */
import readExif from 'exif-reader'
import loadMediaInfo, { type GeneralTrack, type MediaInfo } from 'mediainfo.js'
import type { ByteRange } from '../../http/ranges.js'

/** Earliest plausible year. Cameras write zeros for an unknown time, which are parsed as 1899. */
const YEAR_MIN = 1900
/**
 * Matches the default dates of clocks that were never set. For 2000-01-01 only midnight matches, so
 * that real photos from that day keep their time.
 */
const UNSET_CLOCK = /^(1904-01-01|1969-12-31|1970-01-01|1980-01-01|2000-01-01T00:00:00)/
/**
 * Maximum number of bytes to read from a container, which is enough for the index of a two-hour
 * video. Without a limit, MediaInfo would read some containers to the end.
 */
const READ_BYTES_MAX = 8 * 2 ** 20

/**
 * Formats a date whose UTC fields hold the camera's clock time. Returns '' if the date is
 * implausible.
 */
function clockText(date: unknown): string {
  const year = date instanceof Date ? date.getUTCFullYear() : 0
  if (!(year >= YEAR_MIN && year <= 9999)) return ''
  const time = (date as Date).toISOString().slice(0, 19)
  return UNSET_CLOCK.test(time) ? '' : time
}

/**
 * Returns the capture time in an EXIF block (Exif 2.32, CIPA DC-008), which starts with a TIFF
 * header.
 */
export function exifTimeOf(block: Uint8Array): string {
  const { Photo } = readExif(Buffer.from(block))
  // `DateTime` is not used, because image editors change it.
  return clockText(Photo?.DateTimeOriginal) || clockText(Photo?.DateTimeDigitized)
}

interface Container {
  sizeBytes: number
  isVideo: boolean
  read(range: ByteRange): Promise<Uint8Array>
}

let loading: Promise<MediaInfo> | undefined

/**
 * Loads MediaInfo and returns a function that reads the capture time of a video or HEIF image,
 * wherever in the file the metadata is located.
 *
 * @param path the path of MediaInfo's WebAssembly module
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
    // After reading an index at the end of a video, MediaInfo seeks back to the frames, which
    // aren't needed here.
    const isDone = readBytes >= READ_BYTES_MAX || offset < (isVideo ? lastOffset : 0)
    readBytes += length
    lastOffset = offset
    return isDone ? new Uint8Array() : read({ offset, length })
  })
  const general = media?.track.find((track) => track['@type'] === 'General')
  if (general === undefined) return ''
  // QuickTime's `creationdate` and EXIF's `DateTimeOriginal` hold the local time, and survive
  // editing.
  const recorded = timeOf(general.Recorded_Date) || timeOf(general.Mastered_Date)
  return recorded || (isVideo ? creationTimeOf(general) : '')
}

/**
 * Returns the creation time in the container's header, which is in UTC. Samsung phones also record
 * their UTC offset, which is used to convert it to local time.
 */
function creationTimeOf({ Encoded_Date, extra }: GeneralTrack): string {
  const time = timeOf(Encoded_Date)
  const offset = /^([+-]\d\d):?(\d\d)$/.exec(`${extra?.com_samsung_android_utc_offset}`)
  if (offset === null || !time.endsWith('Z')) return time
  const offsetMs = -Date.parse(`1970-01-01T00:00:00${offset[1]}:${offset[2]}`)
  return clockText(new Date(Date.parse(time) + offsetMs)) || time
}

/**
 * Converts a MediaInfo date, such as `2024-07-14 23:30:00.123-07:00` or `2024-07-15 06:30:00 UTC`,
 * to a capture time.
 */
function timeOf(text = ''): string {
  const [, day, clock, utc] =
    /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)[.\d]*( UTC|Z)?/.exec(text) ?? []
  const time = day === undefined ? '' : clockText(new Date(`${day}T${clock}Z`))
  return time && utc ? `${time}Z` : time
}
