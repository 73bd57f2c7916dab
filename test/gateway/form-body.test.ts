/** Forms of browsers, however the network divides them. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { readFormStart } from '../../src/gateway/s3/form-body.js'

const TYPE = 'multipart/form-data; boundary=edge'
const END = '--edge--\r\n'
const MALFORMED = { s3Code: 'MalformedPOSTRequest' }

const part = (name: string, value: string, more = '') =>
  `--edge\r\nContent-Disposition: form-data; name="${name}"${more}\r\n\r\n${value}\r\n`

async function read(text: string, sizes = [16_384], type = TYPE) {
  const bytes = Buffer.from(text)
  async function* pieces() {
    for (let at = 0, turn = 0; at < bytes.length; turn++) {
      const size = sizes[turn % sizes.length]!
      yield bytes.subarray(at, at + size)
      at += size
    }
  }
  const { fields, fileName, file } = await readFormStart(pieces(), type)
  const content: Uint8Array[] = []
  for await (const piece of file) content.push(piece)
  return { fields: Object.fromEntries(fields), fileName, file: Buffer.concat(content).toString() }
}

test('fields and file arrive unchanged, even if they resemble the boundary', async () => {
  const text = fc
    .array(fc.constantFrom('\r\n', '\r', '\n', '-', '\r\n--', '\r\n--edg', 'ä', 'x'))
    .map((pieces) => pieces.join(''))
  const sizes = fc.array(fc.integer({ min: 1, max: 120 }), { minLength: 1 })
  const property = fc.asyncProperty(text, text, sizes, async (key, file, sizes) => {
    const form = part('Key', key) + part('file', file, '; filename="a"') + part('late', 'x') + END
    expect(await read(form, sizes)).toEqual({ fields: { key }, fileName: 'a', file })
  })
  await fc.assert(property, { numRuns: 300 })
})

test("a part's name determines whether it is the file", async () => {
  const form = part('key', 'k', '; filename="key"') + part('FILE', 'text') + END
  expect(await read(form)).toEqual({ fields: { key: 'k' }, fileName: '', file: 'text' })
})

test.each(['Grüße 1.txt', 'C:\\Users\\mira\\Grüße 1.txt', 'a/Grüße 1.txt'])(
  'folders are stripped from the file name %s',
  async (path) => {
    const { fileName } = await read(part('file', '', `; filename="${path}"`) + END)
    expect(fileName).toBe('Grüße 1.txt')
  },
)

test('the size limit for fields does not apply to the file', async () => {
  const file = 'x'.repeat(1_000_000)
  expect((await read(part('file', file) + END, [300_000])).file).toBe(file)
})

test('a form that is truncated inside its file is rejected', async () => {
  const form = `${part('key', 'k')}${part('file', 'content')}--edge`
  for (let length = 0; length < form.length; length++) {
    await expect(read(form.slice(0, length)), `${length}`).rejects.toMatchObject(MALFORMED)
  }
})

const many = (count: number, value: string) =>
  Array.from({ length: count }, (_, at) => part(`f${at}`, value)).join('')

test.each([
  ['a repeated field', part('key', 'a') + part('KEY', 'b')],
  ['a field without a name', '--edge\r\nContent-Disposition: form-data\r\n\r\nx\r\n'],
  ['a long field', many(1, 'x'.repeat(70_000))],
  ['fields that are long together', many(10, 'x'.repeat(7000))],
  ['101 fields', many(101, '')],
  ['a long text before its first part', `${'x'.repeat(200_000)}\r\n`],
])('a form with %s is rejected', async (_, start) => {
  await expect(read(start + part('file', 'x') + END)).rejects.toMatchObject(MALFORMED)
})

test('a form needs a file and a boundary', async () => {
  await expect(read(part('key', 'k') + END)).rejects.toMatchObject(MALFORMED)
  const form = part('file', 'x') + END
  await expect(read(form, [99], 'multipart/form-data')).rejects.toMatchObject(MALFORMED)
})
