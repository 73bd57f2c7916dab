/**
 * The format is frozen: docs/internals/formats.md#the-promise. These tests hold the fixtures, the
 * records and the messages.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sha256 } from '../support/data.js'
import { ROOT } from '../support/processes.js'
import {
  ADVICE,
  FIXTURES,
  fixtureNames,
  IS_RECORDING,
  readLines,
  recordLines,
  releaseFixture,
} from './fixtures.js'
import { misreadings, newSamples, type Sample } from './samples.js'

/**
 * The SHA-256 of each fixture. Never change or remove a line, also not with a higher FORMAT: people
 * have such data, and every later version must read it. Something new gets a new file, and a new
 * line.
 */
const FINGERPRINTS: Record<string, string> = {
  'cluster-0.2.tar.gz': 'e7f96fb5c78ddfe7b867f05bb87c071d85e1058139c100aaaaf82cf8f8244cd2',
  'cluster-0.3.tar.gz': '8f8d9460cd006d552429cb1c784406d4e1474543d5c295ea407901d86088d65c',
  'cluster-0.4.tar.gz': 'dfb38dd9c863c66f0bd40578a2f7755b9a410bd8c088ce8905fb4bd506adb2a7',
  'cluster-0.5.tar.gz': '744d19bed49a5504293ad0f2cdc2afe3b8ad3b65b26336c5154b3e69849f938c',
  'data-dir-format-5.tar.gz': '49bcba3aceccddf1817decc07d656ce4dd63366e4db3edfdc7185bf3f0fcb891',
  'data-dir-format-6.tar.gz': '0b695be24de62ab590be0b11bbd98586a040b0a86c463ee4ade3326639f91dfe',
  'log-1.jsonl': '55e72c2064ca6b5ae4321af9ec2629e65df25b695561e01ad546bca3084b8c11',
  'log-10.jsonl': '278c5c8519779c25db5f6178c761ce399dfb544b8433f2a41613e89cb4aa27d2',
  'log-11.jsonl': '8faa52bf65de6783c63baecd058adaa0f623b5f2cc6ef532bb42b7f63577cf73',
  'log-12.jsonl': '829a9ed4c2c1761996e88651fabb5e5b8198a14a6ba301180993393c1402b4d2',
  'log-13.jsonl': 'd70ea2b75ce82a8583a35367f7cf10a9e972bf93d9279f28bc7f3163996854d1',
  'log-2.jsonl': 'b619ffc7aff3168eda60febfe65b32f7c26993b1652c4935e4850f15e8366c0c',
  'log-3.jsonl': 'da8acafc24c68630e85860360aebb7699fe2931ef69cd0038b57d6f5fcbc34bd',
  'log-4.jsonl': '94f62762113a3a38980e47c08103c950f1a0ef3eb9e7a1122dfe49f781d2034d',
  'log-5.jsonl': '0de0d0fa713024df00759a6267d6843c9095f021f66896dac225d4dc9688a382',
  'log-6.jsonl': 'cc94e18f81a93ee7373ba0885aa058284b0727afb16c85610a12e539808d1733',
  'log-7.jsonl': 'eb5ab464e582d3af662e79546bcabd2bcfd88d26664f2d477bb24fa6cc819570',
  'log-8.jsonl': '60fecca334eb344b8e75d48da9fd2d7dac836f4222b469f7e3cd42142871cbfc',
  'log-9.jsonl': '708381a2b9d8744ae3cdb18326c6b5a05279b784f6b22c8cacc3009605e2851e',
  'protos-0.2.0-2.binpb.gz': 'ae5482eab8940e6a1ed2aa0b84a2b6c67858eef2e50324aa2cebcda794f7accc',
  'protos-0.2.0-3.binpb.gz': '723a43a7fd57f73ab743c4837774dab1b6dfa0b500843570fd010782c06c066a',
  'protos-0.2.0.binpb.gz': '703b7e620e356be16be16ded968787a97ed02d30bd70e9a7b12e3f3dc7a29ef9',
  'protos-0.2.binpb.gz': '6af9f6fb139b5e1f3d662d0866c818a1a635b28b19e56c758503f5a27cfea026',
  'protos-0.3.binpb.gz': 'f1eaf5eee859146ebacb7e77468aa584250d33f0e7ee5f7274838dda8b73ada7',
  'protos-0.4.binpb.gz': '2c2a1068cf2d24e5ea4705254dbdc4bd6097331f350ed08459c924fd58129640',
  'protos-0.5.binpb.gz': '950d9bb5b706ac61b6abc9a63c02279fe3f51cbf554e2e22acedcdc169ed3662',
  'samples-10.jsonl': '0c36466f53a56abd46f788b408753b3ea56928456d4a5759acc64927d17be9a6',
  'samples-11.jsonl': 'c0508fe6ea53cd545eaa7f455db4d78cc3894885d80370af9efa1e835567456a',
  'samples-12.jsonl': '691ac437d55849639578c6a20e54544c1f81d9b2a05919516f3c71dcdc55fef5',
  'samples-13.jsonl': '54ac0e86c12ccba5cb6258935cb407f68df9f8bb4c11c5c09804ab3d602198dc',
  'samples-14.jsonl': 'cbb96c07960d64bde9288cb34b6351566ebb08760442106b97d8c2b21a8eb21d',
  'samples-15.jsonl': '530daa3fe68c5785d9041cc1f3b1a9d7fe5a5ba49c13d3441f5f26f0b93b7231',
  'samples-16.jsonl': '240e3307c12af7b70d7e915492e5b61154e3486fd10e64cf490214bdcef3baca',
  'samples-17.jsonl': '9a48ca9892ea5781410d7e365cf16a2745099744935a45b1b92fdb69839cc7f9',
  'samples-18.jsonl': 'a318bca9db3a01ed055823c2822d208d9843bd2a3b75ab5ac821f7f26ebb1d61',
  'samples-19.jsonl': 'ebda5bf42b9e5ca3fc3aa229f907d18af8f7fa3c7c4fa921aaf33a3c195bc6b7',
  'samples-2.jsonl': 'adb3e3a256142afe5bd9858e995b55dfd67f85d2e2c2939c2d9357da10ff3547',
  'samples-20.jsonl': '939c4497e2a6c522c387fb8cafc0a975a32f433d66dbfbf5b2c09345386ddf26',
  'samples-21.jsonl': '97304a4066438b5c176875a2e8818227bb863c48a5115ffadb59990715cfa757',
  'samples-22.jsonl': '828bafae37b503fc67e85f30f4c119cf29e26743c2a1089e1f934aaef94c54a6',
  'samples-23.jsonl': '34276272934212803d03b63c7aae0109d7ea41409b28589ea2ea7176e6e4a23d',
  'samples-24.jsonl': '6ec0ec813ab1db8615fdfed2e761b59f3c1cb827cc5913a81156b501acbccadd',
  'samples-25.jsonl': '22266fd0347892b31284cb163fae9c81c4bffa83777a8631358a361328a7c04d',
  'samples-26.jsonl': 'c62a7de8880884dd8cd094fe98ae19e27744bfca1b1549be7f0339e3921399f1',
  'samples-3.jsonl': '12f520b4596bfc9f0d9ec97259c590ef41146474f90eed4dc1e6c64a3cff3fa5',
  'samples-4.jsonl': 'a744b103468500910733a906aab7cda203209c0805cf90834a04f27b1eb586fd',
  'samples-5.jsonl': 'bdd6238923e0dae6cfeee78a82e6c6d12590182c4bf73addd872979caa3b7ae2',
  'samples-6.jsonl': '3aa7e2d3ce3310765c0a67cc3cbe4979fa52635af5f77c6351ace3d3318cfcd0',
  'samples-7.jsonl': '1c5e3a6f3a593a9c834729a30b9d943aa1b66af693f5ebcd2dc4611ed4ccce51',
  'samples-8.jsonl': 'aebbc8ed521e3def602bd64688bca2ab0cb3ae2e304a1eb4852caefdf2042d48',
  'samples-9.jsonl': 'c9d4667d8f8c94eda7da84708ae57a8d811b42e465fc62d71339ae18c725e7e4',
  'samples-format-6.jsonl': '9819f94db2d5e31c68eaf5b05deba1c627bbef55bec77e8d54e3985b1b69b26a',
  'volumes-format-6.tar.gz': 'b0a4d3c290e686f5e14db4f4a09832b09c3ba530fe2e4c18d0443ee5c3641c1e',
}

const recorded = () => fixtureNames('samples').flatMap(readLines<Sample>)

function buf(...args: string[]): { status: number | null; output: string } {
  const program = createRequire(import.meta.url).resolve('@bufbuild/buf/bin/buf')
  const options = { cwd: ROOT, encoding: 'utf8' } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], options)
  return { status, output: stdout + stderr }
}

const PASSED = { status: 0, output: '' }

test.runIf(IS_RECORDING)('format: records new samples, and the protos of a new release', () => {
  const samples = newSamples(recorded())
  if (samples.length > 0) recordLines('samples', samples)
  const image = releaseFixture('protos')
  if (fixtureNames('protos').includes(image)) return
  const to = join(FIXTURES, image)
  expect(buf('build', 'protos', '--exclude-source-info', '--output', to)).toEqual(PASSED)
})

test('format: no fixture was changed or removed, and this release has its own', () => {
  const names = readdirSync(FIXTURES)
  const found = names.map((name) => [name, sha256(readFileSync(join(FIXTURES, name)))])
  expect(Object.fromEntries(found), ADVICE).toEqual(FINGERPRINTS)
  const own = [releaseFixture('cluster'), releaseFixture('protos')]
  expect(names, 'run: npm run record-format').toEqual(expect.arrayContaining(own))
})

test('format: recorded bytes, numbers, names and limits keep their meaning', () => {
  expect([...new Set(recorded().flatMap(misreadings))], ADVICE).toEqual([])
})

test('format: every record, command and message has samples', () => {
  const lacking = newSamples(recorded()).map(({ of }) => of)
  expect(lacking, 'run: npm run record-format').toEqual([])
})

test.each(fixtureNames('protos'))('format: buf finds no breaking change since %s', (name) => {
  expect(buf('breaking', 'protos', '--against', join(FIXTURES, name)), ADVICE).toEqual(PASSED)
})
