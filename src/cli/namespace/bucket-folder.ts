/** Presents an S3 bucket as a tree of folders, so that `get` can save it. */

import { bucketLayout } from '../../content/index.js'
import type { Folder, FolderEntry } from '../local/write-folder.js'

/** A folder that exists only in the download. */
export const PLAIN_FOLDER = { kind: 'directory', cid: '', sizeBytes: 0, target: '' } as const

interface KeyTree {
  files: FolderEntry[]
  folders: Map<string, KeyTree>
}

/**
 * Returns the folder tree of a bucket. The bucket is listed once, and its tree is kept in memory.
 *
 * @param objects the bucket as a flat folder, in which each name is a whole key
 */
export function bucketFolder(objects: Folder): Folder {
  const { source, attributes } = objects
  // A listing that runs ahead may be abandoned and repeated.
  let listing: Promise<KeyTree> | undefined
  let subfolders: KeyTree['folders']
  return {
    source,
    ...(attributes && { attributes }),
    async *entries(signal) {
      listing ??= treeOf(objects.entries(signal))
      const tree = await listing.catch((error) => {
        listing = undefined
        throw error
      })
      subfolders = tree.folders
      yield* entriesOf(tree)
    },
    folder: ({ name }) => folderOf(`${source}/${name}`, subfolders.get(name)!),
  }
}

async function treeOf(objects: AsyncIterable<FolderEntry>): Promise<KeyTree> {
  const top: KeyTree = { files: [], folders: new Map() }
  const namesOf = bucketLayout()
  for await (const object of objects) {
    const names = namesOf(object.name)
    let tree = top
    for (const name of names.slice(0, -1)) {
      if (!tree.folders.has(name)) tree.folders.set(name, { files: [], folders: new Map() })
      tree = tree.folders.get(name)!
    }
    tree.files.push({ ...object, name: names.at(-1)! })
  }
  return top
}

function folderOf(source: string, tree: KeyTree): Folder {
  return {
    source,
    entries: () => entriesOf(tree),
    folder: ({ name }) => folderOf(`${source}/${name}`, tree.folders.get(name)!),
  }
}

async function* entriesOf({ files, folders }: KeyTree): AsyncGenerator<FolderEntry> {
  yield* files
  for (const name of folders.keys()) yield { ...PLAIN_FOLDER, name }
}
