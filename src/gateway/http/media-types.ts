/**
 * Maps file extensions to the media types that browsers can display. All other files are
 * `application/octet-stream`, which browsers download.
 */

/** Space-separated file extensions for each media type that browsers can display. */
const TYPES: Readonly<Record<string, string>> = {
  'application/pdf': 'pdf',
  'audio/aac': 'aac',
  'audio/flac': 'flac',
  'audio/mpeg': 'mp3',
  'audio/mp4': 'm4a',
  'audio/ogg': 'oga ogg opus',
  'audio/wav': 'wav',
  'image/apng': 'apng',
  'image/avif': 'avif',
  'image/bmp': 'bmp',
  'image/gif': 'gif',
  'image/heic': 'heic heif hif',
  'image/jpeg': 'jpg jpeg jfif',
  'image/png': 'png',
  'image/svg+xml': 'svg',
  'image/tiff': 'tif tiff',
  'image/vnd.microsoft.icon': 'ico',
  'image/webp': 'webp',
  'text/html': 'html htm xhtml',
  'text/plain':
    'txt text log md markdown csv tsv json jsonl xml yaml yml toml ini conf css js mjs cjs jsx ts tsx vue py rb go rs c h cc cpp hpp cs java kt swift php pl lua sh bash zsh fish ps1 bat sql diff patch tex srt vtt proto',
  'video/mp4': 'mp4 m4v',
  'video/ogg': 'ogv',
  'video/quicktime': 'mov',
  'video/webm': 'webm',
  'video/x-matroska': 'mkv',
}

const BY_ENDING = new Map(
  Object.entries(TYPES).flatMap(([type, endings]) =>
    endings.split(' ').map((ending) => [ending, type] as const),
  ),
)

const ENDING = /\.([a-z0-9]+)$/i

/**
 * Returns the media type with which to serve a stored file. Scripts and stylesheets are served as
 * plain text, because the web app may run scripts from this origin but must never run uploaded
 * ones.
 */
export function storedType(filename: string): string {
  const ending = ENDING.exec(filename)?.[1]?.toLowerCase() ?? ''
  const type = BY_ENDING.get(ending) ?? 'application/octet-stream'
  return type.startsWith('text/') ? `${type}; charset=utf-8` : type
}

const APP_TYPES: Readonly<Record<string, string>> = {
  css: 'text/css; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  json: 'application/json',
  map: 'application/json',
  wasm: 'application/wasm',
  webmanifest: 'application/manifest+json',
  woff2: 'font/woff2',
}

/** Returns the media type of one of the web app's own assets. */
export function appType(filename: string): string {
  return APP_TYPES[ENDING.exec(filename)?.[1] ?? ''] ?? storedType(filename)
}
