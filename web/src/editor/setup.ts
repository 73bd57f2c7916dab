/** CodeMirror's configuration. Its colours are in `styles/editor.css`. */
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands'
import { markdownKeymap, markdownLanguage } from '@codemirror/lang-markdown'
import { syntaxHighlighting } from '@codemirror/language'
import { search, searchKeymap } from '@codemirror/search'
import { EditorState } from '@codemirror/state'
import { EditorView, highlightSpecialChars, keymap, lineNumbers } from '@codemirror/view'
import { classHighlighter } from '@lezer/highlight'
import { textKindOf } from '../preview/kinds'
import { keepLineEndings } from './line-endings'

/**
 * Replaces a selection with typed text. Chromium would otherwise try to preserve the selection's
 * font in an inline style, which the content security policy reports as a violation.
 */
const typeOverSelection = EditorView.domEventHandlers({
  beforeinput({ inputType, data, cancelable, isComposing }, view) {
    const { state } = view
    if (inputType !== 'insertText' || !data || !cancelable || isComposing) return false
    if (state.readOnly || state.selection.main.empty) return false
    view.dispatch(state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true })
    return true
  },
})

/** Creates the editor's state for the text of the file at `path`. */
export function createState(path: string, text: string, { isReadOnly = false } = {}): EditorState {
  const isMarkdown = textKindOf(path) === 'markdown'
  const isProse = isMarkdown || /\.txt$/i.test(path)
  return EditorState.create({
    doc: text,
    extensions: [
      keepLineEndings(text),
      EditorState.readOnly.of(isReadOnly),
      history(),
      typeOverSelection,
      search({ top: true }),
      highlightSpecialChars(),
      EditorView.lineWrapping,
      // Spell checking stays off, because some browsers send the text to a server for it.
      EditorView.contentAttributes.of({
        'aria-label': 'Text',
        tabindex: '0',
        ...(isProse && { autocapitalize: 'sentences' }),
      }),
      isProse ? [] : lineNumbers(),
      isMarkdown
        ? [markdownLanguage, syntaxHighlighting(classHighlighter), keymap.of(markdownKeymap)]
        : [],
      keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap]),
    ],
  })
}
