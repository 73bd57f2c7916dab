/**
 * Icons. The `icons.svg` sprite is inserted into the page once, and each icon references a part of
 * it.
 */
import sprite from './icons.svg?raw'

/** Inserts the icon sprite into the page. Must be called before the first render. */
export function addIcons(): void {
  document.body.insertAdjacentHTML('afterbegin', sprite)
}

/** Renders the named icon from the sprite. It is hidden from screen readers. */
export function Icon({ name, small = false }: { name: string; small?: boolean }) {
  return (
    <svg className={small ? 'i sm' : 'i'} aria-hidden="true">
      <use href={`#${name}`} />
    </svg>
  )
}

const BY_EXTENSION: Record<string, string> = {}
const KINDS = {
  image: 'jpg jpeg png gif webp avif svg bmp ico tif tiff heic heif hif',
  video: 'mp4 webm mov mkv avi m4v ogv 3gp',
  audio: 'mp3 flac ogg oga opus wav m4a aac',
  pdf: 'pdf',
  text: 'txt md markdown rtf doc docx odt pages log',
  table: 'csv tsv xls xlsx ods numbers',
  archive: 'zip tar gz tgz bz2 xz zst 7z rar iso dmg deb',
  model: 'glb gltf obj stl step stp 3mf blend',
  code: 'js ts jsx tsx mjs cjs json html css scss py rb go rs c h cc cpp hpp java kt swift php sh bash zsh fish toml yaml yml xml sql proto ini conf vue svelte lua r jl ex exs erl hs ml cs',
}
for (const [icon, extensions] of Object.entries(KINDS)) {
  for (const extension of extensions.split(' ')) BY_EXTENSION[extension] = icon
}

/**
 * Classifies a file by its extension as `image`, `video`, `audio`, `pdf`, `text`, `table`,
 * `archive`, `model`, `code` or, if unknown, `file`.
 */
export function kindOfFile(name: string): string {
  const extension = /\.([^.]+)$/.exec(name)?.[1]?.toLowerCase() ?? ''
  return BY_EXTENSION[extension] ?? 'file'
}
