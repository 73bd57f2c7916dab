import { expect, test } from 'vitest'
import { parseXml } from '../../src/gateway/http/xml.js'

test('XML is read without its attributes, prefixes, comments and indentation', () => {
  const text = `<?xml version="1.0"?>
    <s3:Delete xmlns:s3='urn:a>b'>
      <!-- <Quiet>true</Quiet> -->
      <Object >
        <Key> a&amp;lt;&#13;&#x1F600;\r\n<![CDATA[<&amp;>]]></Key>
      </Object >
      <Object><Key a="1"/></Object>
    </s3:Delete>\n`
  expect(parseXml(text, 'Delete')).toEqual({
    Object: [{ Key: [' a&lt;\r😀\n<&amp;>'] }, { Key: [''] }],
  })
  expect(parseXml('<Delete> </Delete>', 'Delete')).toEqual({})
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
  '<A><__proto__/></A>',
  '<!DOCTYPE A [<!ENTITY e "x">]><A/>',
  `<A>${'<B>'.repeat(40)}${'</B>'.repeat(40)}</A>`,
])('%s is refused as a document A', (text) => {
  expect(() => parseXml(text, 'A')).toThrow(expect.objectContaining({ code: 'INVALID_ARGUMENT' }))
})
