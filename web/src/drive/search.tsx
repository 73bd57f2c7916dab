/** The search field, and the switch that limits a search to the open folder. */
import { type KeyboardEvent, useEffect, useRef } from 'react'
import { SEARCH_CHARACTERS_MAX } from '../../../src/base/name-matcher'
import { SEARCH_RESULTS_MAX } from '../api/drive'
import { nameOf } from '../state/actions'
import { Icon } from '../ui/icons'
import { isForPage } from '../ui/shortcuts'
import type { SearchResult } from './use-search'

interface SearchProps {
  text: string
  onChange(text: string): void
}

/** Renders the search field, which the `/` key focuses. */
export function Search({ text, onChange }: SearchProps) {
  const input = useRef<HTMLInputElement>(null)
  useEffect(() => {
    const onKey = (event: globalThis.KeyboardEvent) => {
      if (event.key !== '/' || !isForPage(event)) return
      event.preventDefault()
      event.stopPropagation()
      input.current?.focus()
    }
    // Listen in the capture phase, because the list would consume the key for type-ahead.
    addEventListener('keydown', onKey, { capture: true })
    return () => removeEventListener('keydown', onKey, { capture: true })
  }, [])
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === 'Escape') onChange('')
    if (event.key !== 'Escape' && event.key !== 'ArrowDown' && event.key !== 'Enter') return
    event.preventDefault()
    document.querySelector<HTMLElement>('.list')?.focus()
  }
  return (
    <label className={text === '' ? 'search' : 'search used'}>
      <Icon name="search" small />
      <span className="sr">Search</span>
      <input
        ref={input}
        type="search"
        placeholder="Search"
        title="Search by name, or with a pattern like *.pdf"
        maxLength={SEARCH_CHARACTERS_MAX}
        value={text}
        onChange={(event) => onChange(event.target.value)}
        onKeyDown={onKeyDown}
      />
      <kbd>/</kbd>
    </label>
  )
}

interface SearchScopeProps {
  /** The folder that the search can be limited to. There is no switch for `/`. */
  folder: string
  isLimited: boolean
  result: SearchResult
  onChange(isLimited: boolean): void
}

/** Says where the results come from, and offers to limit the search to the open folder. */
export function SearchScope({ folder, isLimited, result, onChange }: SearchScopeProps) {
  const where = isLimited ? 'this folder and its subfolders' : 'the whole drive'
  const status = result.isSearching ? `Searching ${where}…` : `Results from ${where}`
  const more = `. The search stopped at ${SEARCH_RESULTS_MAX.toLocaleString('en-US')} matches, so add a word to narrow it`
  return (
    <div className="search-scope">
      {folder !== '/' && (
        <label className="flex">
          <input
            type="checkbox"
            role="switch"
            checked={isLimited}
            aria-checked={isLimited}
            onChange={({ target }) => onChange(target.checked)}
          />
          <span className="cut">Only in “{nameOf(folder)}”</span>
        </label>
      )}
      <p role="status">
        {result.error ? 'The search failed, so results may be missing' : status}
        {result.isCut && more}
      </p>
    </div>
  )
}
