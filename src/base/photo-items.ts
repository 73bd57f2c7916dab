/**
 * Decides which files form one photo, and when that photo was taken. The node's timeline and the
 * web app share these rules. They use only names, sizes and the capture times that are already
 * known, so that no file has to be downloaded.
 */

export interface SizedName {
  readonly name: string
  readonly sizeBytes: number
}

/** A file and the files that belong to it. Only photos and videos have companions. */
export interface Item<T> {
  readonly main: T
  readonly companions: T[]
}

/** Returns the capture time that a file records, if it is known. */
export type RecordedTime<T> = (file: T) => string | undefined

const PICTURE = /\.(jpe?g|hei[cf]|hif|avif|png|webp|gif|bmp|tiff?)$/i
const CAMERA_PICTURE = /\.(jpe?g|hei[cf]|hif)$/i
const RAW = /\.(dng|cr[23w]|nef|nrw|arw|sr2|raf|orf|rw2|rwl|pef|srw|mrw|x3f|3fr|iiq)$/i
const VIDEO = /\.(mp4|m4v|mov|3gp|mkv|webm|ogv|avi|m2ts|mpe?g|wmv)$/i
/** Camcorders write `00001.MTS`, whereas other files with this extension are TypeScript. */
const AVCHD = /\.MTS$|\d\.mts$/
const SIDECAR = /\.(xmp|aae|thm)$/i
const JSON_FILE = /^(.+?)(\(\d+\))?\.json$/is
/** Google Takeout's suffix for an edited copy, which depends on the account's language. */
const EDITED_SUFFIXES = [
  ...['-edited', '-bearbeitet', '-modifi\u00e9', '-editado', '-ha editado', '-editada', '-editat'],
  ...['-modificato', '-bewerkt', '-edytowane', '-redigert', '-redigerad'],
  ...['-\u7de8\u96c6\u6e08\u307f', '-\u7f16\u8f91'],
]
/** Every way in which a suffix can be truncated, down to its first letter. */
const CUT_SUFFIXES = EDITED_SUFFIXES.flatMap((suffix) =>
  Array.from({ length: suffix.length - 2 }, (_, at) => suffix.slice(0, at + 2)),
)
/** Takeout truncates a name to 51 characters, which leaves a stem of 46 or 47. */
const EDITED = new RegExp(
  `(?:${EDITED_SUFFIXES.join('|')}|(?:${CUT_SUFFIXES.join('|')})(?<=^.{46,47}))(?=(\\(\\d+\\))?$)`,
  'i',
)
/** The suffix of a copy that Google Photos has stylised. In lower case, it is an ordinary word. */
const EFFECTS = /-EFFECTS(?=(\(\d+\))?$)/
/** Matches names that cameras generate, such as `IMG_1234` or `20210704_101500`. */
const CAMERA_STEM = /^([A-Z_]{3,6}-?\d|\d{8})/
/** Maximum size of a Live Photo's video, which lasts about three seconds. */
const LIVE_BYTES_MAX = 12_000_000
/** The name that {@link renameItem} gives to a video that would otherwise leave its photo. */
const RENAMED_LIVE = /\.jpe?g\.mp4$/i
const TAKEOUT_SUFFIX = '.supplemental-metadata'
/** Length to which Google Takeout truncates the name of a JSON file, before `(1).json`. */
const TAKEOUT_LENGTH_MAX = 46
/** Maximum difference, in milliseconds, between the clocks of two time zones. */
const ZONES_APART_MS = 26 * 3_600_000

const stemOf = (name: string) => name.replace(/\.[^.]*$/, '')
const extensionOf = (name: string) => name.slice(stemOf(name).length)

/** Checks whether a name is that of a video. */
export function isVideoName(name: string): boolean {
  return VIDEO.test(name) || AVCHD.test(name)
}

/** Checks whether a name is that of a photo, a RAW file or a video. */
export function isMediaName(name: string): boolean {
  return PICTURE.test(name) || RAW.test(name) || isVideoName(name)
}

/** Checks whether a file with this name could be a photo, a video or a companion of one. */
export function mayBeInItem(name: string): boolean {
  return isMediaName(name) || SIDECAR.test(name) || /\.(json|mp)$/i.test(name)
}

/** Returns the stem that the files of one shot share. Pixel phones number those of a RAW pair. */
function shotOf(name: string): string {
  return stemOf(name).replace(/\.RAW-\d\d(\.MP)?\.(COVER|ORIGINAL)$/, '.RAW')
}

/** Returns the stem of the original if `stem` is that of an edited copy, and `stem` otherwise. */
function originalOf(stem: string): string {
  return stem
    .normalize()
    .replace(EDITED, '')
    .replace(EFFECTS, '')
    .replace(/^IMG_[EO](?=\d{4})/, 'IMG_')
}

const isEdited = (name: string) => originalOf(stemOf(name)) !== stemOf(name).normalize()

/** Checks whether a video can be the moving part of a photo with the same stem. */
function isLivePair(photo: string, { name, sizeBytes }: SizedName): boolean {
  if (!CAMERA_PICTURE.test(photo) || sizeBytes > LIVE_BYTES_MAX) return false
  if (/\.mov$/i.test(name)) return true
  // `trailer.jpg` next to `trailer.mp4` is more likely to be a poster.
  return /\.mp4$/i.test(name) && (!/\.jpe?g$/i.test(photo) || CAMERA_STEM.test(photo))
}

/** Orders files so that each one comes after all files that it could belong to. */
function rankOf(name: string): number {
  if (!isMediaName(name)) return JSON_FILE.test(name) ? 9 : 8
  const rank = CAMERA_PICTURE.test(name) ? 0 : PICTURE.test(name) ? 1 : RAW.test(name) ? 2 : 3
  return isEdited(name) ? rank + 4 : rank
}

/** Finds the photo or video that a file belongs to, among those that were added before. */
class Owners<T extends SizedName> {
  readonly #byShot = new Map<string, Item<T>[]>()
  /** Keyed by the names under which Takeout refers to a file. Null marks an ambiguous name. */
  readonly #byTitle = new Map<string, Item<T> | null>()
  readonly #byName = new Map<string, Item<T>>()
  readonly #recorded: RecordedTime<T>

  constructor(recorded: RecordedTime<T>) {
    this.#recorded = recorded
  }

  add(name: string, item: Item<T>): void {
    this.#byName.set(name, item)
    const shot = originalOf(shotOf(name))
    this.#byShot.set(shot, [...(this.#byShot.get(shot) ?? []), item])
    // The JSON of `IMG(1).jpg` is `IMG.jpg(1).json`, and an edited copy uses the original's.
    const stem = originalOf(stemOf(name))
    const [, plain = stem, counter = ''] = /^(.*)(\(\d+\))$/s.exec(stem) ?? []
    const extension = extensionOf(name)
    this.#addTitle(stem + extension, '', item)
    // A long name may merely look like a truncated `-edited`.
    if (isEdited(name)) this.#addTitle(name.normalize(), '', item)
    if (counter !== '') this.#addTitle(plain + extension, counter, item)
  }

  #addTitle(title: string, counter: string, item: Item<T>): void {
    for (const each of [title, title.slice(0, TAKEOUT_LENGTH_MAX)]) {
      const known = this.#byTitle.get(`${each}/${counter}`)
      this.#byTitle.set(`${each}/${counter}`, known === undefined || known === item ? item : null)
    }
  }

  of(file: T): Item<T> | undefined {
    const { name } = file
    const [, base, counter = ''] = JSON_FILE.exec(name) ?? []
    if (base !== undefined) return this.#ofJson(base, counter)
    // Takeout splits the motion photo of a Pixel phone into `PXL.MP.jpg` and `PXL.MP`.
    if (/\.mp$/i.test(name)) return this.#byName.get(`${name}.jpg`)
    const named = this.#namedBy(name)
    if (named !== undefined && !this.#areApart(file, named.main)) return named
    const shots = this.#byShot.get(originalOf(shotOf(name)))
    const shot = shots?.find(({ main }) => !this.#areApart(file, main))
    if (SIDECAR.test(name)) return this.#byName.get(stemOf(name)) ?? shot
    if (shot === undefined) return undefined
    const main = shot.main.name
    if (RAW.test(name)) return CAMERA_PICTURE.test(main) ? shot : undefined
    if (isVideoName(name) && !isVideoName(main)) return isLivePair(main, file) ? shot : undefined
    return isEdited(name) && !isEdited(main) ? shot : undefined
  }

  /** Checks whether two photos or videos are known to have been taken on different occasions. */
  #areApart(file: T, main: T): boolean {
    const msOf = (each: T) => Date.parse(`${this.#recorded(each)?.slice(0, 19)}Z`)
    return isMediaName(file.name) && Math.abs(msOf(file) - msOf(main)) > ZONES_APART_MS
  }

  /** Finds the exact file that a name refers to, which matters if several items share a stem. */
  #namedBy(name: string): Item<T> | undefined {
    if (RENAMED_LIVE.test(name)) return this.#byName.get(stemOf(name))
    if (!isMediaName(name) || !isEdited(name)) return undefined
    return this.#byName.get(originalOf(stemOf(name)) + extensionOf(name))
  }

  #ofJson(base: string, counter: string): Item<T> | undefined {
    const suffix = extensionOf(base)
    const title = TAKEOUT_SUFFIX.startsWith(suffix) ? stemOf(base) : base
    const named = counter === '' ? this.#byName.get(title) : undefined
    const found = named ?? this.#byTitle.get(`${title.normalize()}/${counter}`)
    if (found) return found
    // Older exports omit the extension, but `logo.json` has nothing to do with `logo.png`.
    return CAMERA_STEM.test(base) ? this.#byShot.get(base + counter)?.[0] : undefined
  }
}

/**
 * Groups the files of one folder into items. Every file is in exactly one item. The result doesn't
 * depend on the order of the files.
 *
 * A photo's companions are its RAW file, the video of a Live Photo, edited copies, XMP, AAE and THM
 * sidecars, and Google Takeout's JSON. Two pictures that differ only in their format stay separate.
 * So do files that record times more than a day apart, because cameras reuse their numbers.
 */
export function itemsOf<T extends SizedName>(
  files: readonly T[],
  recorded: RecordedTime<T> = () => undefined,
): Item<T>[] {
  const items: Item<T>[] = []
  const ranked: { file: T; rank: number }[] = []
  for (const file of files) {
    if (mayBeInItem(file.name)) ranked.push({ file, rank: rankOf(file.name) })
    else items.push({ main: file, companions: [] })
  }
  ranked.sort((a, b) => a.rank - b.rank || (a.file.name < b.file.name ? -1 : 1))
  const owners = new Owners(recorded)
  for (const { file } of ranked) {
    const owner = owners.of(file)
    const item = owner ?? { main: file, companions: [] }
    if (owner === undefined) items.push(item)
    else owner.companions.push(file)
    if (isMediaName(file.name)) owners.add(file.name, item)
  }
  return items
}

/** The roles of the companions that are another form of the photo, rather than data about it. */
export const VARIANT_ROLES = ['RAW', 'Live', 'Edited']

/** Describes what a companion adds to its photo: `RAW`, `Live`, `Edited`, or its file type. */
export function roleOf(name: string): string {
  if (RAW.test(name)) return 'RAW'
  if (isMediaName(name) && isEdited(name)) return 'Edited'
  if (isVideoName(name) || /\.mp$/i.test(name)) return 'Live'
  return extensionOf(name).slice(1).toUpperCase()
}

/** Returns the suffix that marks an edited copy after a rename, or '' for other files. */
function editSuffixOf(name: string): string {
  const stem = stemOf(name).normalize()
  const [found = ''] = EDITED.exec(stem) ?? []
  const edited = CUT_SUFFIXES.includes(found.toLowerCase()) ? '-edited' : found
  const [effects = ''] = EFFECTS.exec(stem.replace(EDITED, '')) ?? []
  return effects + edited || (isMediaName(name) && isEdited(name) ? '-edited' : '')
}

/** Returns the names that a companion could have next to the main file `to`, best first. */
function namesNextTo(to: string, name: string): string[] {
  const extension = /\.mp$/i.test(name) ? '.mp4' : extensionOf(name)
  if (JSON_FILE.test(name)) return [to + extension, to + TAKEOUT_SUFFIX + extension]
  const ending = editSuffixOf(name) + extension
  return [stemOf(to) + ending, to + ending]
}

/**
 * Returns new, distinct names for the files of an item when its main file is renamed. The main file
 * comes first, both in `names` and in the result. The files stay together if that is possible, which
 * {@link separatedBy} checks.
 */
export function renameItem(names: readonly string[], to: string): string[] {
  const renamed = [to]
  for (const name of names.slice(1)) {
    const choices = namesNextTo(to, name)
    // `IMG.MOV.json` follows `IMG.MOV`.
    const owner = names.findLastIndex((other) => name.startsWith(`${other}.`))
    if (renamed[owner] !== undefined)
      choices.unshift(renamed[owner] + name.slice(names[owner]!.length))
    const free = choices.filter((choice) => !renamed.includes(choice))
    const fits = (choice: string) =>
      itemsOf([...renamed, choice].map((each) => ({ name: each, sizeBytes: 0 }))).length === 1
    renamed.push(free.find(fits) ?? free[0] ?? `${to}.${name}`)
  }
  return renamed
}

/**
 * Returns the current names of a main file and a companion that a rename would separate, if there
 * are any. They belong either to the renamed item, or to another that would lose its companion.
 *
 * @param files all files in the folder
 * @param newNames maps the names of one item's files, starting with the main file, to unused names
 */
export function separatedBy(
  files: readonly SizedName[],
  newNames: ReadonlyMap<string, string>,
): [main: string, companion: string] | undefined {
  const namesIn = ({ main, companions }: Item<SizedName>) =>
    [main, ...companions].map(({ name }) => name)
  const newNameOf = (name: string) => newNames.get(name) ?? name
  const after = itemsOf(files.map(({ name, sizeBytes }) => ({ name: newNameOf(name), sizeBytes })))
  const itemByName = new Map(
    after.flatMap((item) => namesIn(item).map((name) => [name, item] as const)),
  )
  const itemOf = (name: string) => itemByName.get(newNameOf(name))
  const others = itemsOf(files.filter(({ name }) => !newNames.has(name))).map(namesIn)
  for (const [main, ...companions] of [[...newNames.keys()], ...others]) {
    const lost = companions.find((name) => itemOf(name) !== itemOf(main!))
    if (lost !== undefined) return [main!, lost]
  }
  return undefined
}

const DAY_IN_NAME =
  /(?<![a-z\d])(?:img|vid|pxl)?((?:19|20)\d\d)([-_.]?)(0[1-9]|1[0-2])\2([0-3]\d)(.*)/is
const CLOCK_IN_NAME = /^(?:[-_ T]| at )?([01]\d|2[0-3])([-_.:]?)([0-5]\d)\2([0-5]\d)(?!.?[AP]M)/
/** Facebook and WeChat name a saved picture after the Unix time in milliseconds. */
const EPOCH_IN_NAME = /^(?:FB_IMG_|mmexport)(1\d{12})(?!\d)/
/** Matches a camera's name for a file whose date, time and milliseconds form one number. */
const MILLISECONDS_IN_NAME = /^(?:img|vid)_?\d{17}(?!\d)/i

/**
 * Returns the time in a name such as `IMG_20210704_101500.jpg` or `Scan 2021-07-04.png`, or '' if
 * there is none. A date without a time yields midnight.
 */
function timeInName(name: string): string {
  const [, epochMs] = EPOCH_IN_NAME.exec(name) ?? []
  if (epochMs !== undefined) return `${new Date(Number(epochMs)).toISOString().slice(0, 19)}Z`
  const [, year, , month, date, rest = ''] = DAY_IN_NAME.exec(name) ?? []
  const [, hours, , minutes, seconds] = CLOCK_IN_NAME.exec(rest) ?? []
  // Further digits or letters mean that this is an id that happens to start like a date.
  const excess = hours === undefined ? /^[a-z\d]/i : /^\d{7}/
  if (year === undefined || (excess.test(rest) && !MILLISECONDS_IN_NAME.test(name))) return ''
  const day = `${year}-${month}-${date}`
  if (new Date(day).getUTCDate() !== Number(date)) return ''
  if (hours === undefined) return `${day}T00:00:00`
  // Pixel phones name their files in UTC.
  return `${day}T${hours}:${minutes}:${seconds}${name.startsWith('PXL_') ? 'Z' : ''}`
}

/** Returns the companions that may record a capture time, in order of precedence. */
export function datedCompanions<T extends SizedName>(companions: readonly T[]): T[] {
  return companions.filter(({ name }) => RAW.test(name) || /\.(xmp|thm|json)$/i.test(name))
}

/**
 * Returns when an item was taken: according to its main file, or else a companion, or else its
 * name. The result has the form `2024-07-14T23:30:00`, with `Z` if it is UTC, or is '' if unknown.
 */
export function captureTimeOf<T extends SizedName>(
  { main, companions }: { main: T; companions: readonly T[] },
  recorded: RecordedTime<T>,
  nowMs: number,
): string {
  // Anything later comes from a wrong clock.
  const isPlausible = (time = '') => Date.parse(time) <= nowMs + ZONES_APART_MS
  const time = [main, ...datedCompanions(companions)].map(recorded).find(isPlausible)
  return time ?? [timeInName(main.name)].find(isPlausible) ?? ''
}
