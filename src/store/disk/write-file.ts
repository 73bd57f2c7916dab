export { writeFileDurably } from '../../base/index.js'
