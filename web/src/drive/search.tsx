/** The search field. */
import { type KeyboardEvent, useEffect, useRef } from 'react'
import { SEARCH_CHARACTERS_MAX } from '../../../src/base/name-matcher'
import { Icon } from '../ui/icons'

interface SearchProps {
  text: string
  onChange(text: string): void
}

/** Renders the search field, which the `/` key focuses. */
export function Search({ text, onChange }: SearchProps) {
  const input = useRef<HTMLInputElement>(null)
  useEffect(() => {
    const onKey = (event: globalThis.KeyboardEvent) => {
      if (event.key !== '/' || event.target instanceof HTMLInputElement) return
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
