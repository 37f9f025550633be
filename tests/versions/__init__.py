"""The oldest and newest versions that bridge declares; see docs/development/testing.md."""
