/**
 * One file that is open in the editor. It lives outside React, so that it outlasts the login form
 * that replaces the page when a session expires.
 */
import type { EditorState } from '@codemirror/state'
import { makeFolder, parentOf } from '../api/drive'
import { ApiError, apiErrorOf } from '../api/rpc'
import { nextName } from '../state/actions'
import {
  type EditBase,
  newDraftKey,
  readDraft,
  removeDraft,
  type TextDraft,
  writeDraft,
} from '../state/drafts'
import { refreshAround } from '../state/folders'
import { person } from '../state/person'
import { Store } from '../state/store'
import { decodeAs, decodeText } from '../text/decode'
import { FormatEncoder } from '../text/encode'
import { textOf } from './line-endings'
import { createState } from './setup'
import {
  findFile,
  hashOf,
  knownHashOf,
  readContent,
  type StoredFile,
  statFile,
  withTimeout,
  writeFile,
} from './stored-file'

/** Why a save did not happen. */
export type SaveProblem =
  | { kind: 'changed'; theirs: StoredFile }
  | { kind: 'gone' }
  | { kind: 'unsupported'; character: string }
  | { kind: 'failed'; error: ApiError }

export interface EditStatus {
  readonly path: string
  readonly encoding: string
  readonly isUnsaved: boolean
  readonly isSaving: boolean
  /** False if the browser had no space for the draft. */
  readonly isKept: boolean
  /** Counts how often the document was replaced from outside the view. */
  readonly loads: number
  readonly problem?: SaveProblem | undefined
}

/** Maximum delay before a change reaches the draft. */
const DRAFT_MS = 250
/** Number of times that a save starts again because the file changed between check and write. */
const RACES_MAX = 3
/** Error codes that guarantee that a write had no effect. */
const REFUSALS = ['aborted', 'already_exists', 'permission_denied', 'resource_exhausted']

/** Holds a file's text while it is edited, keeps a draft of it, and saves it. */
export class TextEdit {
  readonly status: Store<EditStatus>
  readonly draftKey = newDraftKey()
  readonly #user = person.value.user
  #state: EditorState
  #base: EditBase
  #encoder: FormatEncoder
  /** The state that matches the stored file, or undefined if that is not known. */
  #saved: EditorState | undefined
  /** The loaded bytes, for as long as they can be decoded in another encoding instead. */
  #loaded: Uint8Array | undefined
  #timer: ReturnType<typeof setTimeout> | undefined
  #isClosed = false

  private constructor(base: EditBase, state: EditorState, encoder: FormatEncoder) {
    this.#base = base
    this.#state = state
    this.#encoder = encoder
    const known = { path: base.path, encoding: encoder.format.encoding }
    const initial = { isUnsaved: false, isSaving: false, isKept: true, loads: 0 }
    this.status = new Store<EditStatus>({ ...known, ...initial })
  }

  /** @throws ApiError if the file can't be read, is too large or is not text */
  static async open(path: string): Promise<TextEdit> {
    const [file, bytes] = await withTimeout(async (signal) => {
      const found = await statFile(path, signal)
      if (!found) throw new ApiError('not_found', 'this file has been moved or deleted')
      return [found, await readContent(found, signal)] as const
    })
    const decoded = await decodeText(bytes)
    if (decoded === undefined) throw new ApiError('invalid_argument', 'this is not a text file')
    const base = baseOf(file, hashOf(bytes), [])
    const encoder = await FormatEncoder.load(decoded.format)
    const edit = new TextEdit(base, stateOf(base, decoded.text, encoder), encoder)
    edit.#saved = edit.#state
    if (!decoded.format.hasBom) edit.#loaded = bytes
    return edit
  }

  /**
   * Takes over a stored draft. This needs no connection, unless an encoder has to be loaded.
   *
   * @param movedTo the file's current path, if the caller knows it
   */
  static async resume(key: string, movedTo?: string): Promise<TextEdit> {
    const draft = readDraft(key)
    if (draft?.user !== person.value.user)
      throw new ApiError('not_found', 'these changes have been saved or discarded in another tab')
    const { text, format } = draft
    const base = { ...draft.base, path: movedTo ?? draft.base.path }
    const edit = new TextEdit(base, createState(base.path, text), await FormatEncoder.load(format))
    // The draft gets a new key, because another tab may still write to the old one.
    removeDraft(key)
    edit.#keepDraft()
    // This only updates the name that is shown. A save looks for the file again.
    withTimeout((signal) => edit.locate(signal)).catch(() => {})
    return edit
  }

  /** The file's id, which survives renames. Undefined until a new file has been read back. */
  get fileId(): number | undefined {
    return this.#base.id
  }

  /** The document, with its selection and undo history. */
  get state(): EditorState {
    return this.#state
  }

  /** Whether the encoding was only guessed, and {@link decodeAgain} can still correct it. */
  get canDecodeAgain(): boolean {
    const isCertain = this.#encoder.format.encoding === 'utf-8' && !this.#state.readOnly
    return this.#loaded !== undefined && !isCertain && !this.#isUnsaved
  }

  get #isUnsaved(): boolean {
    return !this.#saved?.doc.eq(this.#state.doc)
  }

  /** Records a new state of the view. */
  update(state: EditorState): void {
    const isChanged = state.doc !== this.#state.doc
    this.#state = state
    if (!isChanged) return
    this.#timer ??= setTimeout(() => this.#keepDraft(), DRAFT_MS)
    this.#report()
  }

  /** Writes recent changes to the draft at once. */
  flush(): void {
    if (this.#timer !== undefined) this.#keepDraft()
  }

  /** Writes the draft even without recent changes, because another tab may have taken it over. */
  keep(): void {
    this.#keepDraft()
  }

  /** Ends the edit, and deletes its draft. */
  close(): void {
    this.#isClosed = true
    this.#keepDraft()
  }

  /** Returns the stored file as it is now, and follows it if it has moved. */
  async locate(signal: AbortSignal): Promise<StoredFile | undefined> {
    const base = this.#base
    const file = await findFile(base, signal)
    const isUndisturbed = base === this.#base && !this.status.value.isSaving
    if (file !== undefined && file.path !== base.path && isUndisturbed) {
      this.#base = { ...base, path: file.path }
      this.#keepDraft()
    }
    return file
  }

  /** Replaces the document with the loaded bytes in another encoding. */
  async decodeAgain(encoding: string): Promise<void> {
    const encoder = await FormatEncoder.load({ encoding, hasBom: false })
    if (this.#loaded === undefined || this.#isUnsaved) return
    this.#encoder = encoder
    this.#state = stateOf(this.#base, decodeAs(this.#loaded, encoding), encoder)
    this.#saved = this.#state
    this.#report({ loads: this.status.value.loads + 1 })
  }

  /** Converts the file to UTF-8, and saves it. */
  async saveAsUtf8(): Promise<void> {
    this.#encoder = await FormatEncoder.load({ encoding: 'utf-8', hasBom: false })
    this.#saved = undefined
    await this.save()
  }

  /**
   * Saves the text, or reports a problem in {@link status}.
   *
   * @param options.asNewFile if true, creates a file under the next available name, and continues
   *   the edit there
   * @returns whether nothing is left to save
   */
  async save({ asNewFile = false } = {}): Promise<boolean> {
    if (this.status.value.isSaving) return false
    if (!this.#isUnsaved && !asNewFile) return true
    const state = this.#state
    const text = textOf(state)
    const bytes = this.#encoder.bytesOf(text)
    let problem: SaveProblem | undefined
    if (bytes === undefined) {
      problem = { kind: 'unsupported', character: this.#encoder.firstUnsupported(text) ?? '' }
    } else {
      this.#report({ isSaving: true })
      problem = await withTimeout((signal) => this.#store(bytes, asNewFile, signal)).catch(
        (error) => ({ kind: 'failed', error: apiErrorOf(error) }),
      )
    }
    if (problem === undefined) {
      this.#saved = state
      this.#loaded = undefined
      void refreshAround([this.#base.path])
    }
    this.#keepDraft({ isSaving: false, problem })
    return !this.#isUnsaved
  }

  /** Returns the text as a file for downloading, in UTF-8 if its own encoding can't store it. */
  toBlob(): Blob {
    const text = textOf(this.#state)
    return new Blob([this.#encoder.bytesOf(text) ?? text], { type: 'application/octet-stream' })
  }

  async #store(
    bytes: Uint8Array<ArrayBuffer>,
    asNewFile: boolean,
    signal: AbortSignal,
  ): Promise<SaveProblem | undefined> {
    const hash = hashOf(bytes)
    for (let races = 0; ; races++) {
      const file = await findFile(this.#base, signal)
      if (file !== undefined) this.#base = { ...this.#base, path: file.path }
      // A file that already has this very text is no conflict, whoever saved it.
      const stored = file && (await knownHashOf(file, withHash(this.#base, hash), signal))
      if (file && stored !== undefined) this.#base = baseOf(file, stored, this.#base.hashes)
      if (stored === hash && this.#base.hashes.length === 1) return undefined
      // A new file whose creation failed is simply created again.
      const isNew = asNewFile ? stored === undefined : !file && this.#base.id === undefined
      if (stored === undefined && !isNew)
        return file ? { kind: 'changed', theirs: file } : { kind: 'gone' }
      try {
        await (isNew ? this.#create(bytes, file, signal) : this.#replace(bytes, file!, signal))
        break
      } catch (error) {
        const isRace = ['aborted', 'already_exists'].includes(apiErrorOf(error).code)
        if (!isRace || races === RACES_MAX) throw error
      }
    }
    const { cid: _, ...base } = this.#base
    this.#base = { ...base, hashes: [hash] }
    // The id and the CID only help to find the file after a move, so a failure here is harmless.
    await this.#readBack(signal).catch(() => {})
    return undefined
  }

  async #readBack(signal: AbortSignal): Promise<void> {
    const file = await statFile(this.#base.path, signal)
    const hash = file && (await knownHashOf(file, this.#base, signal))
    if (file && hash !== undefined) this.#base = baseOf(file, hash, [])
  }

  #replace(bytes: Uint8Array<ArrayBuffer>, file: StoredFile, signal: AbortSignal): Promise<void> {
    const options = { version: file.version, policy: file.ownPolicy, user: this.#user, signal }
    return this.#write(withHash(this.#base, hashOf(bytes)), () =>
      writeFile(file.path, bytes, options),
    )
  }

  /** Creates a file with the mode and policy of `beside`, or of the file that is gone. */
  async #create(
    bytes: Uint8Array<ArrayBuffer>,
    beside: StoredFile | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    let { path } = this.#base
    // The folder may have been deleted with the file.
    if (!(await statFile(parentOf(path), signal)))
      await makeFolder(parentOf(path), { parents: true })
    while (await statFile(path, signal)) path = nextName(path)
    const access = beside?.kind === 'file' ? accessOf(beside) : this.#base.access
    const options = { version: 0, ...access, user: this.#user, signal }
    const during = { path, access, hashes: [hashOf(bytes)] }
    await this.#write(during, () => writeFile(path, bytes, options))
  }

  /**
   * Records a write in the draft before it is sent. If its response is lost, the next save then
   * recognises the result as its own, even after a reload.
   */
  async #write(during: EditBase, send: () => Promise<void>): Promise<void> {
    const before = this.#base
    this.#base = during
    this.#saved = undefined
    this.#keepDraft()
    await send().catch((error) => {
      if (REFUSALS.includes(apiErrorOf(error).code)) this.#base = before
      throw error
    })
  }

  #keepDraft(status: Partial<EditStatus> = {}): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    let isKept = true
    if (this.#isUnsaved && !this.#isClosed) {
      const { format } = this.#encoder
      const text = textOf(this.#state)
      const draft: TextDraft = {
        user: this.#user,
        base: this.#base,
        text,
        format,
        keptAt: Date.now(),
      }
      isKept = writeDraft(this.draftKey, draft)
    } else removeDraft(this.draftKey)
    this.#report({ ...status, isKept })
  }

  #report(status: Partial<EditStatus> = {}): void {
    const { encoding } = this.#encoder.format
    const known = { path: this.#base.path, encoding, isUnsaved: this.#isUnsaved }
    this.status.set({ ...this.status.value, ...known, ...status })
  }
}

/** Creates a read-only state if saving the unchanged text would not reproduce the file's bytes. */
function stateOf({ path, hashes }: EditBase, text: string, encoder: FormatEncoder): EditorState {
  const bytes = encoder.bytesOf(text)
  return createState(path, text, { isReadOnly: !bytes || hashOf(bytes) !== hashes[0] })
}

/** A copy stays private in a public folder if its original is, but is not published with it. */
function accessOf({ mode, ownPolicy }: StoredFile): EditBase['access'] {
  return { mode: mode & 0o777, policy: ownPolicy === 'public' ? undefined : ownPolicy }
}

function withHash(base: EditBase, hash: string): EditBase {
  return { ...base, hashes: [...new Set([...base.hashes, hash])] }
}

/** Keeps the hashes of later saves whose outcome is unknown, because those may still arrive. */
function baseOf(file: StoredFile, hash: string, hashes: readonly string[]): EditBase {
  const { path, id, cid } = file
  const at = hashes.indexOf(hash)
  return { path, id, cid, access: accessOf(file), hashes: at === -1 ? [hash] : hashes.slice(at) }
}
