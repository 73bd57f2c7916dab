import { createRequire } from 'node:module'

type Xattr = typeof import('@napi-rs/xattr')

const require = createRequire(import.meta.url)
let library: Xattr | undefined

/** Lazily loads the library for extended attributes, which has no native module for Windows. */
export function xattr(): Xattr {
  library ??= require('@napi-rs/xattr') as Xattr
  return library
}
