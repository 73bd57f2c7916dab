// Configures the prose linter (`npm run prose`). Each entry of prose-terms.json is a
// case-insensitive regular expression and the wording to use instead. The suggestions need
// adapting to the sentence, so don't run `textlint --fix`.
module.exports = {
  // Source files are read as plain text, which covers comments, messages and test titles.
  plugins: { '@textlint/text': { extensions: ['.ts', '.tsx', '.proto'] } },
  rules: {
    // The rule would resolve a relative path from its own folder in node_modules.
    terminology: { defaultTerms: false, skip: [], terms: require('./prose-terms.json') },
  },
}
