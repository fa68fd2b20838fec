"""Admission control: the plugins that change or reject a write. `chain.build_admission` puts them together."""
