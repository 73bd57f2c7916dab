/** Reads the capture time and camera of a video or HEIF image with MediaInfo. */
import loadMediaInfo, { type GeneralTrack, type MediaInfo } from 'mediainfo.js'
import type { ByteRange } from '../../http/ranges.js'
import type { Capture } from '../decoder-protocol.js'
import { cameraOf, clockText, timeOf } from './capture-time.js'

/**
 * Maximum number of bytes to read from a container, which is enough for the index of a two-hour
 * video. Without a limit, MediaInfo would read some containers to the end.
 */
const READ_BYTES_MAX = 8 * 2 ** 20

interface Container {
  sizeBytes: number
  isVideo: boolean
  read(range: ByteRange): Promise<Uint8Array>
}

let loading: Promise<MediaInfo> | undefined

/**
 * Loads MediaInfo and returns a function that reads a container's metadata, wherever in the file it
 * is located.
 *
 * @param path the path of MediaInfo's WebAssembly module
 */
export async function loadContainerReader(
  path: string,
): Promise<(file: Container) => Promise<Capture>> {
  loading ??= loadMediaInfo({ locateFile: () => path })
  const mediaInfo = await loading
  return (file) => captureOf(mediaInfo, file)
}

async function captureOf(
  mediaInfo: MediaInfo,
  { sizeBytes, isVideo, read }: Container,
): Promise<Capture> {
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
  if (general === undefined) return { time: '', camera: '' }
  // QuickTime's `creationdate` and EXIF's `DateTimeOriginal` hold the local time, and survive
  // editing.
  const recorded = timeOf(general.Recorded_Date) || timeOf(general.Mastered_Date)
  const model = general.Encoded_Hardware_Model ?? general.Encoded_Hardware_Name
  return {
    time: recorded || (isVideo ? creationTimeOf(general) : ''),
    camera: cameraOf(general.Encoded_Hardware_CompanyName, model),
  }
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
