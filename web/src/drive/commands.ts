/**
 * Defines the file commands. The menus, the selection toolbar and the keyboard shortcuts are all
 * generated from this list.
 */
import type { Entry } from '../api/drive'
import type { Person } from '../api/people'
import { clipboard } from '../state/clipboard'
import { mayChange, mayChangeAll } from '../state/person'
import { changeStars, hasStar } from '../state/stars'

export interface Command {
  readonly id: string
  readonly title: string
  /** Alternative title for the selection toolbar. */
  readonly shortTitle?: string
  readonly icon: string
  /**
   * The keyboard shortcut as shown in menus, for example `Ctrl S`. Alternatives are separated by
   * ` or `.
   */
  readonly keys?: string
  readonly isDanger?: boolean
  /** Whether the command modifies files, and therefore needs write access. */
  readonly isChange?: boolean
  /** Returns whether the command is available for this selection. */
  isPossible(chosen: readonly Entry[]): boolean
  run(chosen: readonly Entry[]): void
}

const IS_MAC = /Mac|iPhone|iPad/.test(navigator.platform)

/** Formats a keyboard shortcut for display, using ⌘ instead of Ctrl on Apple devices. */
export function shownKeys(keys: string): string {
  return IS_MAC ? keys.replace('Ctrl ', '⌘').replace('Delete', '⌫') : keys
}

/** Returns whether a keyboard event matches a command's shortcut. */
export function matchesKeys(event: KeyboardEvent, keys: string): boolean {
  // No command uses Shift or Alt.
  if (event.shiftKey || event.altKey) return false
  const [modifier, key] = keys.startsWith('Ctrl ') ? ['Ctrl', keys.slice(5)] : ['', keys]
  const hasCtrl = IS_MAC ? event.metaKey : event.ctrlKey
  const pressed = event.key === ' ' ? 'Space' : event.key
  const isDelete = IS_MAC && hasCtrl && key === 'Delete' && pressed === 'Backspace'
  if (isDelete) return true
  return hasCtrl === (modifier === 'Ctrl') && pressed.toLowerCase() === key?.toLowerCase()
}

const one = (chosen: readonly Entry[]) => chosen.length === 1
const none = (chosen: readonly Entry[]) => chosen.length === 0
const some = (chosen: readonly Entry[]) => chosen.length > 0

export interface CommandActions {
  open(entry: Entry): void
  download(chosen: readonly Entry[]): void
  share(entry: Entry): void
  rename(entry: Entry): void
  cut(chosen: readonly Entry[]): void
  copy(chosen: readonly Entry[]): void
  paste(): void
  newFolder(): void
  duplicate(chosen: readonly Entry[]): void
  remove(chosen: readonly Entry[]): void
  details(): void
}

/**
 * Returns the file commands in menu order. Commands that modify files are available only where the
 * user has write access.
 */
export function commandsOf(who: Person, folder: string, actions: CommandActions): Command[] {
  return allCommands(actions).map((command) => {
    if (!command.isChange) return command
    const isAllowed = (chosen: readonly Entry[]) => {
      if (chosen.length === 0) return mayChange(who, folder)
      return chosen.every(({ path }) => mayChangeAll(who, path))
    }
    return { ...command, isPossible: (chosen) => command.isPossible(chosen) && isAllowed(chosen) }
  })
}

function allCommands(actions: CommandActions): Command[] {
  return [
    {
      id: 'open',
      title: 'Open',
      icon: 'right',
      keys: 'Enter',
      isPossible: one,
      run: ([entry]) => actions.open(entry!),
    },
    {
      id: 'download',
      title: 'Download',
      icon: 'download',
      keys: 'Ctrl S',
      isPossible: some,
      run: actions.download,
    },
    {
      id: 'share',
      title: 'Share',
      icon: 'share',
      keys: 'Ctrl E',
      isPossible: (chosen) => one(chosen) && chosen[0]!.kind !== 'symlink',
      run: ([entry]) => actions.share(entry!),
    },
    {
      id: 'rename',
      isChange: true,
      title: 'Rename',
      icon: 'rename',
      keys: 'F2',
      isPossible: one,
      run: ([entry]) => actions.rename(entry!),
    },
    {
      id: 'cut',
      isChange: true,
      title: 'Cut',
      shortTitle: 'Move',
      icon: 'cut',
      keys: 'Ctrl X',
      isPossible: some,
      run: actions.cut,
    },
    {
      id: 'copy',
      title: 'Copy',
      icon: 'copy',
      keys: 'Ctrl C',
      isPossible: some,
      run: actions.copy,
    },
    {
      id: 'star',
      title: 'Add to Starred',
      icon: 'star',
      isPossible: (chosen) => some(chosen) && !chosen.every(hasStar),
      run: (chosen) => changeStars(chosen, true),
    },
    {
      id: 'unstar',
      title: 'Remove from Starred',
      icon: 'star',
      isPossible: (chosen) => some(chosen) && chosen.every(hasStar),
      run: (chosen) => changeStars(chosen, false),
    },
    {
      id: 'new-folder',
      isChange: true,
      title: 'New folder',
      icon: 'tree',
      isPossible: none,
      run: actions.newFolder,
    },
    {
      id: 'paste',
      isChange: true,
      title: 'Paste',
      icon: 'move',
      keys: 'Ctrl V',
      isPossible: (chosen) => none(chosen) && clipboard.value.paths.size > 0,
      run: actions.paste,
    },
    {
      id: 'duplicate',
      isChange: true,
      title: 'Make a copy',
      icon: 'copy',
      keys: 'Ctrl D',
      isPossible: some,
      run: actions.duplicate,
    },
    {
      id: 'details',
      title: 'Details',
      icon: 'pane',
      keys: 'Ctrl I',
      isPossible: () => true,
      run: actions.details,
    },
    {
      id: 'remove',
      isChange: true,
      title: 'Delete',
      icon: 'trash',
      keys: 'Delete',
      isDanger: true,
      isPossible: some,
      run: actions.remove,
    },
  ]
}
