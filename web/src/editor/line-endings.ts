/**
 * Preserves line endings, which CodeMirror normalises. Every existing line keeps its own ending,
 * and new lines get the most common one.
 */
import { invertedEffects } from '@codemirror/commands'
import {
  type ChangeDesc,
  type EditorState,
  type Extension,
  MapMode,
  StateEffect,
  StateField,
} from '@codemirror/state'

/** Endings that differ from the usual one, by the position of their line break in the document. */
type Exceptions = readonly (readonly [position: number, ending: string])[]

function mapped(exceptions: Exceptions, changes: ChangeDesc): Exceptions {
  return exceptions.flatMap(([position, ending]) => {
    const next = changes.mapPos(position, 1, MapMode.TrackAfter)
    return next === null ? [] : [[next, ending] as const]
  })
}

const restore = StateEffect.define<Exceptions>({ map: mapped })

const endings = StateField.define<{ usual: string; exceptions: Exceptions }>({
  create: () => ({ usual: '\n', exceptions: [] }),
  update(value, { docChanged, changes, effects }) {
    if (!docChanged) return value
    const restored = effects.flatMap((effect) => (effect.is(restore) ? effect.value : []))
    return { ...value, exceptions: [...mapped(value.exceptions, changes), ...restored] }
  },
})

/** Makes Undo restore the endings of deleted lines. */
const undoable = invertedEffects.of(({ startState, changes }) => {
  const deleted = startState
    .field(endings)
    .exceptions.filter(([position]) => changes.mapPos(position, 1, MapMode.TrackAfter) === null)
  return deleted.length === 0 ? [] : [restore.of(deleted)]
})

/** Returns the extension that {@link textOf} needs, for a document that is created from `text`. */
export function keepLineEndings(text: string): Extension {
  let removed = 0
  const all = [...text.matchAll(/\r\n?|\n/g)].map(({ 0: ending, index }) => {
    const position = index - removed
    removed += ending.length - 1
    return [position, ending] as const
  })
  const count = (wanted: string) => all.filter(([, ending]) => ending === wanted).length
  const usual = ['\n', '\r\n', '\r'].reduce((a, b) => (count(b) > count(a) ? b : a))
  const exceptions = all.filter(([, ending]) => ending !== usual)
  return [endings.init(() => ({ usual, exceptions })), undoable]
}

/** Returns the document with its line endings. */
export function textOf(state: EditorState): string {
  const { usual, exceptions } = state.field(endings)
  const byPosition = new Map(exceptions)
  return state.doc.toString().replace(/\n/g, (_, position) => byPosition.get(position) ?? usual)
}

/** Returns the name of the document's line endings, for the status line. */
export function lineEndingsOf(state: EditorState): string {
  const { usual, exceptions } = state.field(endings)
  if (exceptions.length > 0) return 'Mixed line endings'
  return usual.replace('\r', 'CR').replace('\n', 'LF')
}
