/**
 * Keeps unsaved text in local storage, so that it survives a reload, a closed tab and an expired
 * session. Each open editor has its own draft, so tabs never overwrite each other's text. Local
 * storage is synchronous, so a draft can still be written while the page unloads.
 */
import type { TextFormat } from '../text/decode'
import { Store } from './store'

/** The stored file that an edit is based on. */
export interface EditBase {
  readonly path: string
  /** The file's id, which survives renames. Undefined until a new file has been read back. */
  readonly id?: number
  readonly cid?: string
  /** The mode and the policy for a copy of the file. */
  readonly access: { readonly mode: number; readonly policy?: string | undefined }
  /**
   * SHA-256 hashes of the contents that a save may replace: the one that was loaded or last saved,
   * followed by those of saves whose responses were lost.
   */
  readonly hashes: readonly string[]
}

export interface TextDraft {
  readonly user: string
  readonly base: EditBase
  readonly text: string
  readonly format: TextFormat
  /** When the draft was last written, in milliseconds since the epoch. */
  readonly keptAt: number
}

const PREFIX = 'draft '
/** Key in session storage, which is separate for each tab. */
const OWN_DRAFT = 'own draft'

/** The keys of the stored drafts, each with what is needed to offer it. */
export const drafts = new Store(listDrafts())

addEventListener('storage', () => drafts.set(listDrafts()))

function listDrafts() {
  const keys = tryStorage(() => Object.keys(localStorage)) ?? []
  return keys.sort().flatMap((key) => {
    const draft = key.startsWith(PREFIX) ? readDraft(key) : undefined
    return draft?.base ? summaryOf(key, draft) : []
  })
}

function summaryOf(key: string, { user, base, keptAt }: TextDraft) {
  return { key, user, path: base.path, id: base.id, keptAt }
}

/** Returns undefined if the browser denies storage, or if it is full. */
function tryStorage<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}

/** Returns an unused key for a draft. */
export function newDraftKey(): string {
  return `${PREFIX}${Date.now()} ${Math.random()}`
}

/** Returns a stored draft, or undefined if it has been removed. */
export function readDraft(key: string): TextDraft | undefined {
  return tryStorage(() => JSON.parse(localStorage.getItem(key) ?? ''))
}

/** Returns the key of the draft that this tab wrote last, unless that draft has been removed. */
export function ownDraftKey(): string | undefined {
  const own = tryStorage(() => sessionStorage.getItem(OWN_DRAFT))
  return drafts.value.find(({ key }) => key === own)?.key
}

/** Stores a draft. Returns false if the browser's storage is full. */
export function writeDraft(key: string, draft: TextDraft): boolean {
  try {
    localStorage.setItem(key, JSON.stringify(draft))
    sessionStorage.setItem(OWN_DRAFT, key)
  } catch {
    return false
  }
  const others = drafts.value.filter((each) => each.key !== key)
  drafts.set([...others, summaryOf(key, draft)])
  return true
}

/** Deletes a draft, if it exists. */
export function removeDraft(key: string): void {
  tryStorage(() => localStorage.removeItem(key))
  drafts.set(drafts.value.filter((each) => each.key !== key))
}

/** Deletes all drafts, except those of `keptUser`. */
export function removeDrafts(keptUser?: string): void {
  for (const { key, user } of listDrafts()) if (user !== keptUser) removeDraft(key)
}
