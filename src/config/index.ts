/**
 * Settings: combines defaults, file, environment and flags into one validated object.
 *
 * Goals: one table is the source of parsing, validation, the commented `config.toml`, `config
 * show` and the documentation. Every error names its setting.
 * Non-goals: deciding what a setting does; the parts of the node do that.
 */
export * from './config.js'
export { lostSettingsError, updateConfigCopy } from './copy.js'
export { saveSetting } from './save.js'
