// @module-tag full
/** The parts of the editor and the text previews that need no browser. */
import { history, undo } from '@codemirror/commands'
import { EditorState } from '@codemirror/state'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { keepLineEndings, textOf } from '../../web/src/editor/line-endings.js'
import { pictureUrls } from '../../web/src/preview/note-pictures.js'
import { decodeText } from '../../web/src/text/decode.js'
import { FormatEncoder } from '../../web/src/text/encode.js'

const encoderOf = (encoding: string, hasBom = false) => FormatEncoder.load({ encoding, hasBom })

test.each([
  ['utf-8', false, 'Grüße 😀'],
  ['utf-8', true, '\ufeffonly the first mark is a BOM'],
  ['utf-16le', true, 'Grüße 😀\r\n'],
  ['utf-16be', true, 'Grüße 😀'],
  ['utf-16le', false, 'Grüße aus Köln'],
  ['utf-16be', false, 'Привет, это список покупок'],
  ['windows-1252', false, 'Grüße aus Köln\n'],
  ['windows-1252', false, 'naïve café'],
  ['windows-1252', false, '“5 €”'],
  [
    'windows-1250',
    false,
    'Zażółć gęślą jaźń, to jest przykład tekstu po polsku i nie ma w nim nic',
  ],
  ['windows-1251', false, 'Привет, это список покупок на завтра: хлеб и молоко'],
  ['koi8-r', false, 'Привет, это список покупок на завтра: хлеб и молоко'],
  ['shift_jis', false, 'こんにちは、世界。これは日本語のテキストです。'],
  ['gb18030', false, '你好，世界。这是一个中文的文本文件。'],
  ['big5', false, '你好，世界。這是一個中文的文字檔案。'],
  ['euc-kr', false, '안녕하세요 이것은 한국어 텍스트입니다'],
])('text: detects %s (BOM: %s) in %j', async (encoding, hasBom, text) => {
  const bytes = (await encoderOf(encoding, hasBom)).bytesOf(text)!
  expect(await decodeText(bytes)).toEqual({ text, format: { encoding, hasBom } })
})

test('text: a cut character or a stray byte does not turn UTF-8 into a legacy encoding', async () => {
  const cut = Buffer.from('Köln ü').subarray(0, -1)
  expect((await decodeText(cut, { isPartial: true }))?.text).toBe('Köln ')
  const stray = Buffer.concat([Buffer.from('Grüße '.repeat(20)), Buffer.of(0xff)])
  expect((await decodeText(stray))?.text).toBe(`${'Grüße '.repeat(20)}\ufffd`)
})

test('text: a binary file is not text', async () => {
  expect(await decodeText(Buffer.from('7f454c46020101000000000000000000', 'hex'))).toBeUndefined()
  expect(await decodeText(Buffer.from('0001000200ff', 'hex')), '16-bit numbers').toBeUndefined()
})

test('text: a character is never replaced by a similar one', async () => {
  // The standard's encoder stores a yen sign as a backslash.
  const encoder = await encoderOf('shift_jis')
  expect(encoder.bytesOf('5 ¥')).toBeUndefined()
  expect(encoder.firstUnsupported('日本 5 ¥')).toBe('¥')
})

const stateOf = (text: string) =>
  EditorState.create({ doc: text, extensions: [keepLineEndings(text), history()] })

test('line endings: lines keep their own, and new lines get the most common one', () => {
  const state = stateOf('a\r\nb\nc\r\nd')
  const changes = [
    { from: 0, insert: 'new\n' },
    { from: 3, insert: '!' },
  ]
  expect(textOf(state.update({ changes }).state)).toBe('new\r\na\r\nb!\nc\r\nd')
})

test('line endings: any text is kept exactly, even after an edit was undone', () => {
  const texts = fc.string({ unit: fc.constantFrom('a', '\n', '\r', '\r\n', '\u2028') })
  fc.assert(
    fc.property(texts, fc.nat(), fc.nat(), texts, (text, a, b, insert) => {
      let state = stateOf(text)
      expect(textOf(state)).toBe(text)
      const [from = 0, to = 0] = [a, b].map((n) => n % (state.doc.length + 1)).sort((x, y) => x - y)
      state = state.update({ changes: { from, to, insert } }).state
      undo({ state, dispatch: (transaction) => (state = transaction.state) })
      expect(textOf(state)).toBe(text)
    }),
    { numRuns: 1000 },
  )
})

test.each([
  ['cat.jpg', '/v1/files/a/b/cat.jpg', '/v1/shared/L/b/cat.jpg'],
  ['./my%20cat.png?zip#x', '/v1/files/a/b/my%20cat.png', '/v1/shared/L/b/my%20cat.png'],
  ['../100%.png', '/v1/files/a/100%25.png', '/v1/shared/L/100%25.png'],
  ['%2e%2e/../cat.jpg', '/v1/files/cat.jpg', undefined],
  ['/cat.jpg', '/v1/files/cat.jpg', undefined],
  ['../../../shared/M/cat.jpg', undefined, undefined],
  ['https://example.org/cat.jpg', undefined, undefined],
  ['//example.org/cat.jpg', undefined, undefined],
  ['film.mp4', undefined, undefined],
])('pictures: %s is %s for a user, and %s for a guest', (href, forUser, forGuest) => {
  expect(pictureUrls(href, { path: '/a/b/note.md' })[0]).toBe(forUser)
  const shared = { path: 'b/note.md', guestUrl: '/v1/shared/L/b/note.md' }
  expect(pictureUrls(href, shared)[0]).toBe(forGuest)
  expect(pictureUrls(href, { path: 'note.md', guestUrl: '/v1/shared/L' })).toEqual([])
})

test('pictures: a note from the history shows the pictures of that time', () => {
  expect(pictureUrls('cat.jpg', { path: '/note.md', at: 7 })).toEqual(['/v1/files/cat.jpg?at=7'])
})
