/** Lets the browser save files. Folders, and several files at once, come as one zip file. */
import { contentUrl, type Entry, fileUrl, parentOf } from '../api/drive'
import { showToast } from './toasts'

/** The node refuses longer addresses. */
const URL_CHARACTERS_MAX = 12_000

export function download(chosen: readonly Entry[]): void {
  const folders = new Set(chosen.map(({ path }) => parentOf(path)))
  for (const folder of folders) {
    downloadFrom(chosen.filter(({ path }) => parentOf(path) === folder))
  }
}

function downloadFrom(chosen: readonly Entry[]): void {
  const [first] = chosen
  if (first === undefined) return
  const link = document.createElement('a')
  if (chosen.length > 1) {
    const names = chosen.map(({ name }) => `&only=${encodeURIComponent(name)}`).join('')
    link.href = `${fileUrl(parentOf(first.path))}?zip${names}`
  } else link.href = first.kind === 'directory' ? `${fileUrl(first.path)}?zip` : contentUrl(first)
  if (link.href.length > URL_CHARACTERS_MAX) {
    showToast('Too many at once. Download their folder, or choose fewer.')
    return
  }
  // The name of a zip file comes from the node.
  link.download = chosen.length === 1 && first.kind !== 'directory' ? first.name : ''
  link.click()
}
