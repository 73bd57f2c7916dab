import type { ApiError } from '../api/rpc'
import { nameOf, readErrorOf } from '../state/actions'
import { folderStore } from '../state/folders'
import { mayChange, person } from '../state/person'
import type { Page } from '../state/place'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'
import { ChooseFiles } from './choose-files'

interface EmptyProps {
  page: Page
  folder: string
  /** The text in the search field. */
  wanted: string
  error: ApiError | undefined
  /** Extends the search to the whole drive. Undefined if it already covers that. */
  onWiden: (() => void) | undefined
}

/**
 * Shows a placeholder instead of the file list when a folder is empty, a search has no results, or
 * loading failed.
 */
export function Empty({ page, folder, wanted, error, onWiden }: EmptyProps) {
  const mayAdd = mayChange(useStore(person), folder)
  const hasBuckets = Boolean(useStore(folderStore('/')).buckets?.length)
  const atTop = hasBuckets ? 'No files outside S3 buckets yet' : 'Nothing in the drive yet'
  if (error?.code === 'not_found') {
    return (
      <div className="empty">
        <Icon name="search" />
        <b>“{nameOf(folder)}” was moved or deleted</b>
        <a className="btn line" href="#/">
          Go to the drive
        </a>
      </div>
    )
  }
  if (error !== undefined) {
    return (
      <div className="empty" role="alert">
        <Icon name="error" />
        <b>{readErrorOf(error)}</b>
      </div>
    )
  }
  if (wanted !== '') {
    return (
      <div className="empty">
        <Icon name="search" />
        <b>
          No results for “{wanted}”{onWiden && ` in “${nameOf(folder)}”`}
        </b>
        {onWiden === undefined ? (
          <p>Search matches file names, not their contents.</p>
        ) : (
          <button type="button" className="btn line" onClick={onWiden}>
            Search the whole drive
          </button>
        )}
      </div>
    )
  }
  if (page === 'starred') {
    return (
      <div className="empty">
        <Icon name="star" />
        <b>No starred items yet</b>
        <p>To find an item quickly, choose “Add to Starred” from its menu.</p>
      </div>
    )
  }
  return (
    <div className="empty">
      <Icon name="folder" />
      <b>{folder === '/' ? atTop : `Nothing in “${nameOf(folder)}” yet`}</b>
      {mayAdd && (
        <>
          <p>Drop files here, or paste them.</p>
          <ChooseFiles folder={folder} className="btn line">
            <Icon name="plus" small />
            Choose files
          </ChooseFiles>
        </>
      )}
    </div>
  )
}
