/** Reads the chunks of a disk that no node uses any more, without writing to it. */
import { writeMarker } from '../disk/disk-list.js'
import { LevelChunkStore } from './level-chunk-store.js'
import { linkDisk } from './read-only.js'

/**
 * Opens the chunks of a disk. What LevelDB writes goes to another folder. Damaged volumes are rebuilt there.
 *
 * @param scratch a new folder, which the caller removes after it has stopped the store
 * @throws DATA_LOSS if the chunks can't be read
 */
export async function openSavedDisk(path: string, scratch: string): Promise<LevelChunkStore> {
  await linkDisk(path, scratch)
  // The store needs some marker, and that of the disk may be corrupt.
  await writeMarker(scratch, { id: 'saved' })
  const store = new LevelChunkStore({}, { path: scratch, ballastBytes: 0, repair: true })
  await store.start()
  return store
}
