# The hooks use the tool versions that are pinned in .venv, so they agree with CI. See CONTRIBUTING.md.
repos:
  - repo: local
    hooks:
      - id: lint
        name: ruff and source rules
        entry: make --no-print-directory lint
        language: system
        pass_filenames: false
      - id: types
        name: mypy and import contracts
        entry: make --no-print-directory types layers
        language: system
        files: \.pyi?$|^pyproject\.toml$
        pass_filenames: false
      - id: docs
        name: links in the manual
        entry: make --no-print-directory docs
        language: system
        files: ^docs/|^mkdocs\.yml$
        pass_filenames: false
