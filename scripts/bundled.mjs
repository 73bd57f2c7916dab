/**
 * What the bundle is made of: which packages stay outside it, and for those inside their licence
 * texts (`dist/THIRD-PARTY-LICENSES`) and a bill of materials (`dist/sbom.cdx.json`, CycloneDX).
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * Packages that the bundle loads at run time: they find their compiled code beside their own files,
 * or replace such code where it doesn't load. They must be among the `dependencies`.
 */
export const EXTERNAL = ['@napi-rs/xattr', '@node-rs/crc32', 'classic-level', 'crc-32']

/** Licences that may be shipped inside a package under MIT or Apache-2.0. */
const LICENCES =
  /^(\(?(MIT|MIT-0|Apache-2\.0|ISC|BSD-2-Clause|BSD-3-Clause|0BSD|CC0-1\.0|Unlicense|BlueOak-1\.0\.0|Unicode-DFS-2016)( (OR|AND) )?)+\)?$/

/**
 * The packages that the bundled files belong to, each name and version once, sorted.
 *
 * @param inputs the paths of the files, relative to `root`
 */
export function bundledPackages(inputs, root) {
  const directories = new Set()
  for (const input of inputs) {
    const match = /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(input)
    if (match !== null) directories.add(join(root, match[1]))
  }
  const packages = new Map()
  for (const directory of directories) {
    const manifest = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'))
    const { name, version } = manifest
    const title = `${name} ${version}`
    const licence = manifest.license ?? manifest.licenses?.map((entry) => entry.type).join(' OR ')
    if (typeof licence !== 'string' || !LICENCES.test(licence)) {
      throw new Error(`${title}: licence ${JSON.stringify(licence)} is not known to be shippable`)
    }
    const author = manifest.author?.name ?? manifest.author ?? 'its contributors'
    packages.set(title, { name, version, licence, author, directory })
  }
  return [...packages.keys()].sort().map((title) => packages.get(title))
}

/** The licence texts of all packages as one file. Packages with the same text share a section. */
export function licenceTexts(packages) {
  const titlesByText = new Map()
  for (const { name, version, licence, author, directory } of packages) {
    const texts = readdirSync(directory)
      .filter((file) => /^(licen[cs]e|copying|notice)/i.test(file))
      .sort()
      .map((file) => readFileSync(join(directory, file), 'utf8').trim())
    if (texts.length === 0) {
      texts.push(
        `Copyright ${author}. The package has no licence file; for Apache-2.0 see LICENSE-APACHE.`,
      )
    }
    const text = texts.join('\n\n')
    titlesByText.set(text, [...(titlesByText.get(text) ?? []), `${name} ${version} (${licence})`])
  }
  const sections = [...titlesByText].map(([text, titles]) => `${titles.join('\n')}\n\n${text}\n`)
  const intro = 'dps-node contains code of the following packages, under their licences.\n'
  return [intro, ...sections].join(`\n${'-'.repeat(80)}\n\n`)
}

/** CycloneDX 1.6 as JSON. Without time and serial number: equal sources give equal bytes. */
export function billOfMaterials(packages, { name, version, license }) {
  const component = (type, of, licence) => {
    const purl = purlOf(of)
    const { name, version } = of
    return { type, 'bom-ref': purl, name, version, purl, licenses: [{ expression: licence }] }
  }
  const bom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: component('application', { name, version }, license) },
    components: packages.map((one) => component('library', one, one.licence)),
  }
  return `${JSON.stringify(bom, undefined, 2)}\n`
}

/** A package's address in bills of materials: `pkg:npm/%40libp2p/tcp@11.0.28`. */
export function purlOf({ name, version }) {
  return `pkg:npm/${name.replace('@', '%40')}@${version}`
}
