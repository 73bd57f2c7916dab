/** Starts browser downloads. Folders and multiple selections are downloaded as zip files. */
import { contentUrl, type Entry, fileUrl, parentOf } from '../api/drive'
import { signed } from '../api/page-key'
import { plural } from '../ui/format'
import { filesOf } from './items'
import { person, refusalToUse } from './person'
import { otherCopiesOf } from './photo-copies'
import { showToast } from './toasts'

/** Maximum length of a download URL. The node rejects longer URLs. */
const URL_CHARACTERS_MAX = 12_000

/**
 * Downloads the selected entries, as one file or zip archive per parent folder. A photo's
 * companions are included, but its identical copies are not.
 */
export function download(chosen: readonly Entry[]): void {
  // Only folders are listed without being accessible, if they lead to one of the user's folders.
  const refusal = chosen
    .filter(({ kind }) => kind === 'directory')
    .map(({ path }) => refusalToUse(person.value, path))
    .find(Boolean)
  if (refusal !== undefined) {
    showToast(refusal)
    return
  }
  const files = filesOf(chosen)
  const copies = otherCopiesOf(chosen)
  const from = chosen.length === 1 ? ` from ${parentOf(chosen[0]!.path)}` : ''
  if (copies) showToast(`Downloading ${plural(files.length, 'file')}${from}, without ${copies}`)
  else if (files.length > chosen.length && files.every(({ kind }) => kind === 'file'))
    showToast(`Downloading ${plural(files.length, 'file')}`)
  const folders = new Set(chosen.map(({ path }) => parentOf(path)))
  for (const folder of folders) {
    downloadFrom(files.filter(({ path }) => parentOf(path) === folder))
  }
}

function downloadFrom(chosen: readonly Entry[]): void {
  const [first] = chosen
  if (first === undefined) return
  const link = document.createElement('a')
  if (chosen.length > 1) {
    const names = chosen.map(({ name }) => `&only=${encodeURIComponent(name)}`).join('')
    link.href = signed(`${fileUrl(parentOf(first.path))}?zip${names}`)
  } else
    link.href = signed(
      first.kind === 'directory' ? `${fileUrl(first.path)}?zip` : contentUrl(first),
    )
  if (link.href.length > URL_CHARACTERS_MAX) {
    showToast('Too many items to download at once. Select fewer, or download the whole folder.')
    return
  }
  // The node chooses the name of a zip file.
  link.download = chosen.length === 1 && first.kind !== 'directory' ? first.name : ''
  link.click()
}
