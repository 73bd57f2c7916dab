import { expect, test } from 'vitest'
import { parseXml } from '../../src/gateway/http/xml.js'
import { parseXmlTree } from '../../src/parsing/index.js'

test('XML is parsed without its attributes, prefixes, comments and indentation', async () => {
  const text = `<?xml version="1.0"?>
    <s3:Delete xmlns:s3='urn:a>b'>
      <!-- <Quiet>true</Quiet> -->
      <Object >
        <Key> a&amp;lt;&#13;&#x1F600;\r\n<![CDATA[<&amp;>]]></Key>
      </Object >
      <Object><Key a="1"/></Object>
    </s3:Delete>\n`
  expect(await parseXml(text, 'Delete')).toEqual({
    Object: [{ Key: [' a&lt;\r😀\n<&amp;>'] }, { Key: [''] }],
  })
  expect(await parseXml('<Delete> </Delete>', 'Delete')).toEqual({})
})

test.each([
  '',
  '<B/>',
  '<A>text</A>',
  '<A/><A/>',
  '<A/>text',
  '<A/><B>',
  '<A/></A>',
  '<A><B></C></A>',
  '<A><B>a & b</B></A>',
  '<A><B>&nbsp;</B></A>',
  '<A><B>&#x110000;</B></A>',
  '<A><B c=1/></A>',
  '<A><B>&constructor;</B></A>',
  '<A><B>&#0;</B></A>',
  '<!DOCTYPE A><A/>',
  '<!DOCTYPE A [<!ENTITY e "x">]><A/>',
  `<A>${'<B>'.repeat(40)}${'</B>'.repeat(40)}</A>`,
])('%s is rejected as a document A', async (text) => {
  await expect(parseXml(text, 'A')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

test('names of JavaScript object properties are treated as ordinary names', async () => {
  const found = await parseXml('<A><__proto__><B>1</B></__proto__></A>', 'A')
  expect(Object.keys(found)).toEqual(['__proto__'])
  expect([found.B, found.constructor]).toEqual([undefined, undefined])
})

test.each([
  [' a\t\n ', ' a\t\n '],
  [' ', ' '],
  ['007', '007'],
  ['\u0085\u00a0\u2028\ufeff\v\f', '\u0085\u00a0\u2028\ufeff\v\f'],
  ['&#x0D;&#x0A;&#9;&#x85;&#x2028;', '\r\n\t\u0085\u2028'],
  ['a&#1;&#x1F;&#x0b;&#x000C;&#27;', 'a\x01\x1f\v\f\x1b'],
  ['&#38;amp;&amp;#13;', '&amp;&#13;'],
  ['<![CDATA[<!DOCTYPE html>]]>', '<!DOCTYPE html>'],
])('the key %j arrives unchanged', async (written, key) => {
  expect(await parseXml(`<A><Key>${written}</Key></A>`, 'A')).toEqual({ Key: [key] })
})

test('long documents are parsed one at a time without blocking other work', async () => {
  const key = '😀&\r'.repeat(10_000)
  const long = `<A><Key>${'😀&amp;&#13;'.repeat(10_000)}</Key></A>`
  const order: string[] = []
  await parseXml('<A/>', 'A')
  const read = async (name: string, text: string) => {
    const found = await parseXml(text, 'A')
    order.push(name)
    return found
  }
  const [found] = await Promise.all([
    read('long', long),
    read('half as long', `<A>${' '.repeat(60_000)}</A>`),
    read('short', '<A/>'),
  ])
  expect(found).toEqual({ Key: [key] })
  expect(order).toEqual(['short', 'long', 'half as long'])
})

test('a document has at most 100,000 elements and attributes', async () => {
  const withPairs = (count: number) => parseXml(`<A>${'<B c=""/>'.repeat(count)}</A>`, 'A')
  expect((await withPairs(49_999)).B).toHaveLength(49_999)
  await expect(withPairs(50_000)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

test("a router's description is parsed even if its name is not escaped", async () => {
  const text = '<root><name>A&B box</name><url>/c?a=1&amp;b</url></root>'
  const { children } = await parseXmlTree(text, { isLenient: true })
  expect(children).toMatchObject([{ children: ['A&B box'] }, { children: ['/c?a=1&b'] }])
})
