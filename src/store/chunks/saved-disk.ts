/** Reads the chunks of a disk that is no longer used by a node, without modifying the disk. */
import { writeMarker } from '../data-dir/disk-list.js'
import { LevelChunkStore } from './level-chunk-store.js'
import { linkDisk } from './read-only.js'

/**
 * Opens a chunk store on a scratch copy of a disk. All of LevelDB's writes, including repairs of
 * corrupt volumes, go to the scratch folder.
 *
 * @param scratch a new folder, which the caller must remove after stopping the store
 * @throws DATA_LOSS if the chunks can't be read
 */
export async function openSavedDisk(path: string, scratch: string): Promise<LevelChunkStore> {
  await linkDisk(path, scratch)
  // Write a fresh marker, because the store requires one and the disk's own marker may be corrupt.
  await writeMarker(scratch, { id: 'saved' })
  const store = new LevelChunkStore({}, { path: scratch, ballastBytes: 0, repair: true })
  await store.start()
  return store
}
