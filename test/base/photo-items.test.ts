import fc from 'fast-check'
import { expect, test } from 'vitest'
import { captureTimeOf, itemsOf, renameItem, separatedBy } from '../../src/base/photo-items.js'

const fileOf = (name: string) => ({ name, sizeBytes: name.includes('999') ? 500e6 : 2e6 })
const grouped = (names: string[]) =>
  itemsOf(names.map(fileOf))
    .map(({ main, companions }) => [main, ...companions].map(({ name }) => name))
    .sort()

const LONG = 'Screenshot_20210704-101500_Some Long Application'
const ITEMS = [
  ['a.jpg', 'a.jpg.json'],
  ['b.jpg', 'b.jpg.supplemental-metadata.json'],
  ['PXL_20210704_101500123.NIGHT.jpg', 'PXL_20210704_101500123.NIGHT.jpg.supplemental-.json'],
  [`${'c'.repeat(40)}.jpg`, `${'c'.repeat(40)}.jpg.s.json`],
  [`${'d'.repeat(41)}.jpg`, `${'d'.repeat(41)}.jpg..json`],
  [`${'e'.repeat(44)}.jpg`, `${'e'.repeat(44)}.j.json`],
  [`${LONG}.png`, `${LONG.slice(0, 46)}.json`],
  ['IMG_1.jpg', 'IMG_1-edited.jpg', 'IMG_1.jpg.json'],
  ['IMG_1(1).jpg', 'IMG_1-edited(1).jpg', 'IMG_1.jpg(1).json'],
  ['IMG_1(2).jpg', 'IMG_1.jpg.supplemental-metadata(2).json'],
  ['f(1).jpg', 'f(1).jpg.json'],
  ['g-bearbeitet.jpg', 'g.jpg.json'],
  ['IMG_2.jpg', 'IMG_2.json'],
  ['i.jpg', 'i-ha editado.jpg', 'i.jpg.json'],
  ['k.jpg', 'k-editat.jpg', 'k-编辑.jpg'],
  [`${'l'.repeat(43)}.jpg`, `${'l'.repeat(43)}-edi.jpg`, `${'l'.repeat(43)}.jp.json`],
  [`${'m'.repeat(45)}-b.jpg`, `${'m'.repeat(45)}-.json`],
  ['IMG_6.jpg', 'IMG_6-EFFECTS.jpg', 'IMG_6.json'],
  ['IMG_0003.HEIC', 'IMG_0003.MOV', 'IMG_E0003.HEIC', 'IMG_0003.AAE', 'IMG_0003.MOV.json'],
  [
    'IMG_0200.JPG',
    'IMG_0200.MOV',
    'IMG_E0200.JPG',
    'IMG_E0200.MOV',
    'IMG_0200.AAE',
    'IMG_O0200.AAE',
  ],
  ['j.jpg', 'j-bearbeitet.jpg', 'j-modifié.jpg', 'j.jpg.json'],
  ['IMG_0010.HEIC'],
  ['IMG_0010.JPG', 'IMG_E0010.JPG'],
  ['plan.jpg'],
  ['plan.png', 'plan-edited.png'],
  ['IMG_4.JPG', 'IMG_4.MP4'],
  ['DSC_5.JPG', 'DSC_5.NEF', 'DSC_5.NEF.xmp', 'DSC_5.xmp'],
  ['DSC_6.dng', 'DSC_6.xmp'],
  ['MVI_7.AVI', 'MVI_7.THM'],
  ['PXL_8.MP.jpg', 'PXL_8.MP'],
  ['PXL_9.RAW-01.COVER.jpg', 'PXL_9.RAW-02.ORIGINAL.dng'],
]
const UNRELATED = [
  ...['logo.png', 'logo.jpg', 'logo.json', 'logo.txt', 'logo.pdf', 'logo.mp4', 'metadata.json'],
  ...['IMG_999.jpg', 'IMG_999.mov', 'chart.png', 'chart.mov', 'gone.jpg.json', 'alone.xmp'],
  ...['sound.mp4', 'sound-effects.mp4', 'room.jpg', 'room-b.jpg', 'room-edit.jpg'],
  // The truncated name could belong to either photo.
  ...[`${'h'.repeat(46)}1.jpg`, `${'h'.repeat(46)}2.jpg`, `${'h'.repeat(46)}.json`],
]

test('companions join their photo, and unrelated files with the same stem do not', () => {
  const names = [...ITEMS.flat(), ...UNRELATED]
  const expected = [...ITEMS, ...UNRELATED.map((name) => [name])].sort()
  expect(grouped(names)).toEqual(expected)
  expect(grouped(names.toReversed())).toEqual(expected)
})

test('every file is in exactly one item', () => {
  fc.assert(
    fc.property(fc.shuffledSubarray([...ITEMS.flat(), ...UNRELATED]), (names) => {
      expect(grouped(names).flat().sort()).toEqual(names.toSorted())
    }),
  )
})

test('files that were taken more than a day apart are separate items', () => {
  const times: Record<string, string> = {
    'IMG_0100.HEIC': '2015-05-05T12:00:00',
    'IMG_0100.JPG': '2023-08-08T23:00:00',
    'IMG_0100.MOV': '2023-08-09T10:00:00Z',
    'IMG_0001.JPG': '2008-01-02T12:00:00',
    'IMG_0001.JPG.json': '2020-01-01T12:00:00Z',
    'IMG_0001.MOV': '',
    'IMG_0001.dng': '2022-02-02T12:00:00',
    'IMG_0001.dng.xmp': '',
    'IMG_E0001.JPG': '2012-02-02T12:00:00',
  }
  const items = itemsOf(Object.keys(times).map(fileOf), ({ name }) => times[name])
  expect(
    items.map(({ main, companions }) => [main, ...companions].map(({ name }) => name)),
  ).toEqual([
    ['IMG_0001.JPG', 'IMG_0001.MOV', 'IMG_0001.JPG.json'],
    ['IMG_0100.HEIC'],
    ['IMG_0100.JPG', 'IMG_0100.MOV'],
    ['IMG_0001.dng', 'IMG_0001.dng.xmp'],
    ['IMG_E0001.JPG'],
  ])
})

test.each(ITEMS)('the files of %s stay together when it is renamed', (...names) => {
  let renamed = names
  for (const stem of ['lake', 'IMG_0 at the lake', 'sea']) {
    const to = names[0]!.replace(/.*\./, `${stem}.`)
    renamed = renameItem(renamed, to)
    expect(new Set(renamed).size).toBe(names.length)
    expect(grouped(renamed).map(([main]) => main)).toEqual([to])
  }
})

test('companions keep the suffixes that tell them apart', () => {
  const names = [
    'IMG_0002.JPG',
    'IMG_0002-modifié.JPG',
    'IMG_E0002.JPG',
    'IMG_0002.AAE',
    'IMG_O0002.AAE',
  ]
  expect(renameItem(names, 'Cake.JPG')).toEqual([
    'Cake.JPG',
    'Cake-modifié.JPG',
    'Cake-edited.JPG',
    'Cake.AAE',
    'Cake.JPG.AAE',
  ])
})

test('a rename keeps every item together, or is refused', () => {
  const joined = (stems: string[], endings: string[]) =>
    fc.tuple(fc.constantFrom(...stems), fc.constantFrom(...endings)).map((parts) => parts.join(''))
  const stems = [
    'IMG_0200',
    'IMG_E0200',
    'IMG_O0200',
    'IMG_0200-edited',
    'IMG_0200-modifié',
    'Cake',
  ]
  const endings = ['.JPG', '.jpg', '.HEIC', '.MOV', '.mp4', '.dng', '.AAE', '.json', '.JPG.json']
  const folders = fc.uniqueArray(joined(stems, endings), {
    minLength: 1,
    size: 'medium',
    maxLength: 15,
  })
  const targets = joined(['Cake', 'Party', 'a.b', 'a(1)', 'a-edited'], ['.JPG', '.png', '.MOV', ''])
  fc.assert(
    fc.property(folders, fc.nat(), targets, (names, at, to) => {
      const before = grouped(names)
      const item = before[at % before.length]!
      const renamed = renameItem(item, to)
      expect(new Set(renamed).size).toBe(item.length)
      fc.pre(!renamed.some((name) => names.includes(name)))
      const newNames = new Map(item.map((name, index) => [name, renamed[index]!]))
      const after = grouped(names.map((name) => newNames.get(name) ?? name))
      const isTogether = (files: string[]) =>
        after.some((each) => files.every((name) => each.includes(name)))
      const others = grouped(names.filter((name) => !newNames.has(name)))
      const isRefused = separatedBy(names.map(fileOf), newNames) !== undefined
      expect([renamed, ...others].every(isTogether)).toBe(!isRefused)
    }),
    { numRuns: 1000 },
  )
})

const NOW_MS = Date.UTC(2025, 0)

test.each([
  ['IMG_20210704_101500.jpg', '2021-07-04T10:15:00'],
  ['PXL_20210704_101500123.MP.jpg', '2021-07-04T10:15:00Z'],
  ['FB_IMG_1528000000000.jpg', '2018-06-03T04:26:40Z'],
  ['IMG_20210704101500123.jpg', '2021-07-04T10:15:00'],
  ['received_2012030412345678.jpg', ''],
  ['received_20120304123456789.jpg', ''],
  ['IMG20210704101500.jpg', '2021-07-04T10:15:00'],
  ['IMG-20210704-WA0001.jpg', '2021-07-04T00:00:00'],
  ['Screenshot 2021-07-04 at 10.15.00.png', '2021-07-04T10:15:00'],
  ['Screenshot 2021-07-04 at 10.15.00 PM.png', '2021-07-04T00:00:00'],
  ['2021-02-30.jpg', ''],
  ['20990704.jpg', ''],
  ['1202107041.jpg', ''],
  ['20210704ab3f.jpg', ''],
  ['IMG_2021.jpg', ''],
])('the date in the name %s is %j', (name, time) => {
  expect(captureTimeOf({ main: fileOf(name), companions: [] }, () => '', NOW_MS)).toBe(time)
})

test('a photo is dated by itself, then by its sidecar, then by its name', () => {
  const [item] = itemsOf(['20030303.jpg', '20030303.jpg.json'].map(fileOf))
  const timeWith = (own: string, json: string) =>
    captureTimeOf(item!, ({ name }) => (name.endsWith('json') ? json : own), NOW_MS).slice(0, 4)
  expect(timeWith('2001-01-01T10:00:00', '2002-02-02T10:00:00Z')).toBe('2001')
  expect(timeWith('2199-01-01T10:00:00', '2002-02-02T10:00:00Z')).toBe('2002')
  expect(timeWith('', '')).toBe('2003')
})
