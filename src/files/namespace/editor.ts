/** Changes files of the namespace in place. */
import { nowNs } from '../../base/index.js'
import { cidOfBytes, type FilePart, resizeParts, writeParts } from '../../content/index.js'
import { DEFAULT_POLICY, fileAt, inheritsPolicy } from '../../metadata/index.js'
import type { RunningOperations } from '../events.js'
import type { ContentHandle } from '../handles/handle.js'
import type { FilesService } from '../service.js'
import type { CallOptions } from '../types.js'
import { Composition, type CompositionComponents } from './composition.js'
import { placeOf, plainPath } from './paths.js'
import type { EditedFile, ExpectedVersion } from './types.js'

export interface EditorComponents extends CompositionComponents {
  files: Pick<FilesService, 'open' | 'complete'>
  running: RunningOperations
}

type Content = Pick<ContentHandle, 'cid' | 'sizeBytes'>
type EditOptions = ExpectedVersion & CallOptions & { others?: readonly string[] }
/** Returns the parts of the new content. */
type Change = (file: Content, ...others: Content[]) => FilePart[]

/**
 * Each change costs as much as its new bytes, whatever the size of the file. It is refused with
 * ABORTED if somebody else changed the file meanwhile; then repeat it.
 */
export class Editor {
  readonly #components: EditorComponents

  constructor(components: EditorComponents) {
    this.#components = components
  }

  /** Writes bytes at an offset. Beyond the end of the file, zeros fill the gap. */
  write(
    path: string,
    offset: number,
    bytes: Uint8Array,
    options: ExpectedVersion & CallOptions = {},
  ): Promise<EditedFile> {
    return this.#edit(path, (file) => writeParts(file, offset, bytes), options)
  }

  append(
    path: string,
    bytes: Uint8Array,
    options: ExpectedVersion & CallOptions = {},
  ): Promise<EditedFile> {
    return this.#edit(path, (file) => writeParts(file, file.sizeBytes, bytes), options)
  }

  /** Cuts the file off, or extends it with zeros. */
  resize(
    path: string,
    sizeBytes: number,
    options: ExpectedVersion & CallOptions = {},
  ): Promise<EditedFile> {
    return this.#edit(path, (file) => resizeParts(file, sizeBytes), options)
  }

  /** Appends the contents of other files, without copying their bytes. */
  concatenate(
    path: string,
    others: readonly string[],
    options: ExpectedVersion & CallOptions = {},
  ): Promise<EditedFile> {
    return this.#edit(path, (file, ...rest) => [file, ...rest].map(({ cid }) => ({ cid })), {
      ...options,
      others,
    })
  }

  #edit(path: string, change: Change, options: EditOptions): Promise<EditedFile> {
    const { running } = this.#components
    const signals = [running.signal, ...(options.signal ? [options.signal] : [])]
    const editing = this.#run(path, change, { ...options, signal: AbortSignal.any(signals) })
    running.add(
      editing.then(
        () => {},
        () => {},
      ),
    )
    return editing
  }

  async #run(
    path: string,
    change: Change,
    { version, others = [], signal }: EditOptions & { signal: AbortSignal },
  ): Promise<EditedFile> {
    const { authority, files } = this.#components
    const view = await authority.read({ signal })
    const place = placeOf(path)
    const entry = fileAt(view, place)
    const fileIds = [entry, ...others.map((other) => fileAt(view, placeOf(other)))]
    // While they are open, the collector keeps the chunks that the new content shares with them.
    const sources: ContentHandle[] = []
    let composition: Composition | undefined
    try {
      for (const { fileId } of fileIds) {
        sources.push(await files.open(cidOfBytes(fileId), { signal }))
      }
      composition = await Composition.begin(this.#components, signal)
      for (const { cid } of sources) await composition.include(cid)
      const mtimeNs = nowNs(this.#components.clock)
      const item = {
        place,
        // Otherwise the file would no longer follow its folder.
        policy: inheritsPolicy(entry) ? DEFAULT_POLICY : entry.policy!,
        attributes: { ...entry.attributes, mtimeNs },
        expected: version ?? entry.version,
      }
      const [file, ...rest] = sources
      const edited = await composition.commit(item, change(file!, ...rest), {
        source: file!.cid,
      })
      const { cid, sizeBytes } = edited
      return { path: edited.path ?? plainPath(path), version: edited.version, cid, sizeBytes }
    } catch (error) {
      composition?.abandon()
      throw error
    } finally {
      for (const source of sources) source.close()
    }
  }
}
