/**
 * Defines the file commands. The menus, the selection toolbar and the keyboard shortcuts are all
 * generated from this list.
 */
import { type Entry, parentOf } from '../api/drive'
import type { Person } from '../api/people'
import { clipboard } from '../state/clipboard'
import { edited, isEditable } from '../state/editing'
import {
  mayChangeAnything,
  mayChangeOwn,
  person,
  refusalToChange,
  refusalToChangeAll,
  refusalToLink,
  refusalToUse,
} from '../state/person'
import type { RelocationVerb } from '../state/relocate'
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
  /** Leaves the command out of the menus. */
  readonly isKeyOnly?: boolean
  /** Returns whether the command is available for this selection. */
  isPossible(chosen: readonly Entry[]): boolean
  /** Explains why the user may not run the command on a selection that it otherwise applies to. */
  refusal(chosen: readonly Entry[]): string | undefined
  run(chosen: readonly Entry[]): void
}

/** Checks the user's permissions for a path, and returns the reason if they are insufficient. */
type Check = (who: Person, path: string) => string | undefined

interface Definition extends Omit<Command, 'refusal'> {
  /** The checks that each selected entry must pass, or the open folder if nothing is selected. */
  readonly needs?: readonly Check[]
}

const refusalToAddBeside: Check = (who, path) => refusalToChange(who, parentOf(path))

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
const mayCopy = (chosen: readonly Entry[]) => some(chosen) && mayChangeAnything(person.value)
const mayStar = (chosen: readonly Entry[]) => some(chosen) && mayChangeOwn(person.value)

export interface CommandActions {
  open(entry: Entry): void
  download(chosen: readonly Entry[]): void
  share(entry: Entry): void
  rename(entry: Entry): void
  chooseFolder(verb: RelocationVerb, chosen: readonly Entry[]): void
  cut(chosen: readonly Entry[]): void
  copy(chosen: readonly Entry[]): void
  paste(): void
  newFolder(): void
  duplicate(chosen: readonly Entry[]): void
  remove(chosen: readonly Entry[]): void
  details(): void
}

/** Returns the file commands in menu order, each available only where the user may run it. */
export function commandsOf(who: Person, folder: string, actions: CommandActions): Command[] {
  return allCommands(actions).map(({ needs = [], ...command }) => {
    const refusal = (chosen: readonly Entry[]) => {
      if (!command.isPossible(chosen)) return undefined
      const paths = chosen.length === 0 ? [folder] : chosen.map(({ path }) => path)
      for (const check of needs) {
        const refused = paths.find((path) => check(who, path))
        if (refused !== undefined) return check(who, refused)
      }
      return undefined
    }
    const isPossible = (chosen: readonly Entry[]) => command.isPossible(chosen) && !refusal(chosen)
    return { ...command, refusal, isPossible }
  })
}

function allCommands(actions: CommandActions): Definition[] {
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
      id: 'edit',
      needs: [refusalToChange],
      title: 'Edit',
      icon: 'text',
      isPossible: (chosen) => one(chosen) && isEditable(chosen[0]!),
      run: ([entry]) => edited.set({ path: entry!.path }),
    },
    {
      id: 'download',
      needs: [refusalToUse],
      title: 'Download',
      icon: 'download',
      keys: 'Ctrl S',
      isPossible: some,
      run: actions.download,
    },
    {
      id: 'share',
      needs: [refusalToLink],
      title: 'Share',
      icon: 'share',
      keys: 'Ctrl E',
      isPossible: (chosen) => one(chosen) && chosen[0]!.kind !== 'symlink',
      run: ([entry]) => actions.share(entry!),
    },
    {
      id: 'rename',
      needs: [refusalToChangeAll, refusalToAddBeside],
      title: 'Rename',
      icon: 'rename',
      keys: 'F2',
      isPossible: one,
      run: ([entry]) => actions.rename(entry!),
    },
    {
      id: 'move',
      needs: [refusalToChangeAll],
      title: 'Move to…',
      shortTitle: 'Move',
      icon: 'move',
      isPossible: some,
      run: (chosen) => actions.chooseFolder('move', chosen),
    },
    {
      id: 'copy-to',
      needs: [refusalToUse],
      title: 'Copy to…',
      shortTitle: 'Copy',
      icon: 'copy',
      isPossible: mayCopy,
      run: (chosen) => actions.chooseFolder('copy', chosen),
    },
    {
      id: 'cut',
      needs: [refusalToChangeAll],
      title: 'Cut',
      isKeyOnly: true,
      icon: 'cut',
      keys: 'Ctrl X',
      isPossible: some,
      run: actions.cut,
    },
    {
      id: 'copy',
      needs: [refusalToUse],
      title: 'Copy',
      isKeyOnly: true,
      icon: 'copy',
      keys: 'Ctrl C',
      isPossible: mayCopy,
      run: actions.copy,
    },
    {
      id: 'star',
      needs: [refusalToUse],
      title: 'Add to Starred',
      icon: 'star',
      isPossible: (chosen) => mayStar(chosen) && !chosen.every(hasStar),
      run: (chosen) => changeStars(chosen, true),
    },
    {
      id: 'unstar',
      title: 'Remove from Starred',
      icon: 'star',
      isPossible: (chosen) => mayStar(chosen) && chosen.every(hasStar),
      run: (chosen) => changeStars(chosen, false),
    },
    {
      id: 'new-folder',
      needs: [refusalToChange],
      title: 'New folder',
      icon: 'tree',
      isPossible: none,
      run: actions.newFolder,
    },
    {
      id: 'paste',
      needs: [refusalToChange],
      title: 'Paste',
      icon: 'move',
      keys: 'Ctrl V',
      isPossible: (chosen) => none(chosen) && clipboard.value.items.size > 0,
      run: actions.paste,
    },
    {
      id: 'duplicate',
      needs: [refusalToUse, refusalToAddBeside],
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
      needs: [refusalToChangeAll],
      title: 'Delete',
      icon: 'trash',
      keys: 'Delete',
      isDanger: true,
      isPossible: some,
      run: actions.remove,
    },
  ]
}
