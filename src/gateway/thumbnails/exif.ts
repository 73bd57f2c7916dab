/** Reads the time at which a picture was taken (Exif 2.32, CIPA DC-008). Runs in the decoder's thread. */
import readExif from 'exif-reader'

/** Cameras write zeros for an unknown time, which arrive here as 1899. */
const YEAR_MIN = 1900
/** Clocks that nobody has set begin at these times. Real photos of New Year 2000 are spared. */
const UNSET_CLOCK = /^(1904-01-01|1969-12-31|1970-01-01|1980-01-01|2000-01-01T00:00:00)/

/**
 * Returns what the camera's clock showed, like `2024-07-14T23:30:00`, or '' if that is unknown. The time zone is left
 * out on purpose: an evening abroad must stay on its day, wherever the picture is looked at.
 *
 * @param block begins with the header of TIFF
 */
export function captureTimeOf(block: Uint8Array): string {
  const { Photo } = readExif(Buffer.from(block))
  // Not `DateTime`, which editors change.
  for (const date of [Photo?.DateTimeOriginal, Photo?.DateTimeDigitized]) {
    const year = date instanceof Date ? date.getUTCFullYear() : 0
    if (year < YEAR_MIN || year > 9999) continue
    const time = date!.toISOString().slice(0, 19)
    if (!UNSET_CLOCK.test(time)) return time
  }
  return ''
}
